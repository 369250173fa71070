# What both servers get once.
definitions:
  - metadata: {name: widgets.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {kind: Widget, plural: widgets}
      versions:
        - &version
          name: v1
          served: true
          storage: true
          selectableFields: [{jsonPath: .spec.color}]
          additionalPrinterColumns: [{name: Shards, type: integer, jsonPath: .spec.shards}]
          subresources:
            status: {}
            scale:
              specReplicasPath: .spec.shards
              statusReplicasPath: .status.running
              labelSelectorPath: .status.selector
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: object
                  properties:
                    shards: {type: integer}
                    replicas: {type: integer}
                    color: {type: string}
                    size: {type: string, enum: [small, large], default: small}
                status:
                  type: object
                  properties: {running: {type: integer}, selector: {type: string}}
        - <<: *version
          name: v2
          storage: false
          subresources:
            status: {}
            scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.running}
  - metadata: {name: notes.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {kind: Note, plural: notes}
      versions:
        - &open
          name: v1
          served: true
          storage: true
          schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
  - metadata: {name: zones.example.com}
    spec:
      group: example.com
      scope: Cluster
      names: {kind: Zone, plural: zones}
      versions: [{<<: *open, subresources: {status: {}}}]

# By the policy's name: validations, as a condition and the text that is reported if it holds.
policies:
  deny:
    - ["true", "request.operation"]
  warn:
    - ["true", "request.operation + ' ' + request.resource.resource + ' ' + request.kind.kind"]
    - ["has(request.subResource)", "'subResource=' + request.subResource"]
    - ["request.dryRun", "'dryRun'"]
    - ["oldObject != null", "'oldObject'"]
    - ["request.operation != 'CONNECT'", "'options=' + string(request.options.kind)"]
    - ["request.operation != 'CONNECT' && has(request.options.dryRun)", "'options.dryRun'"]
    - - "request.operation != 'CONNECT' && has(request.options.fieldManager)"
      - "'fieldManager=' + string(request.options.fieldManager)"
    - - "request.operation != 'CONNECT' && has(request.options.fieldValidation)"
      - "'fieldValidation=' + string(request.options.fieldValidation)"
    - - "request.operation == 'DELETE' && has(request.options.gracePeriodSeconds)"
      - "'gracePeriodSeconds=' + string(request.options.gracePeriodSeconds)"
    - - "request.operation == 'DELETE' && has(request.options.propagationPolicy)"
      - "'propagationPolicy=' + string(request.options.propagationPolicy)"
    - - "request.operation == 'DELETE' && has(request.options.orphanDependents)"
      - "'orphanDependents=' + string(request.options.orphanDependents)"
    - ["request.operation == 'CONNECT' && has(object.tty) && object.tty == true", "'tty'"]
    - ["request.operation == 'CONNECT' && has(object.stdin) && object.stdin == true", "'stdin'"]
    - ["request.operation == 'CONNECT' && has(object.command)", "'command=' + string(object.command[0])"]
