# Divides a fault search among eight pods.  Change SEED for each new search.
apiVersion: batch/v1
kind: Job
metadata:
  name: fault-search
spec:
  completionMode: Indexed
  completions: 8
  parallelism: 8
  # A shard that finds a bug is not repeated, and does not stop the others.
  backoffLimitPerIndex: 0
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: search
          # Your image, with Podwire, pytest and your tests in its working directory.
          image: registry.example.com/shop-tests:latest
          env:
            - {name: SEED, value: "1"}
          command:
            - sh
            - -c
            - |
              pytest -m podwire --podwire-seed="$SEED" --podwire-time-budget=1h \
                --podwire-shard="$((JOB_COMPLETION_INDEX + 1))/8"
              status=$?
              # The pod's files are lost when it exits, so copy the replay files to its log.
              find . -path '*/.podwire-replays/*.yaml' -printf '# %p\n' -exec cat {} \;
              exit "$status"
          resources:
            requests: {cpu: "2", memory: 2Gi}
            limits: {cpu: "2", memory: 2Gi}
