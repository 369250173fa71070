# The documentation site: `make docs` builds it, `make docs-serve` previews it, and `make site` adds the lessons.
site_name: Podwire
site_description: A multi-process emulator of Kubernetes networking
site_dir: dist/site
# Only 404.html needs it: it is served for any path, so its links cannot be relative.
site_url: !ENV [SITE_URL, null]
# Links to page.html also work when the site is opened from the file system.
use_directory_urls: false
exclude_docs: /tools/

strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

hooks:
  - docs/tools/lessons_link.py
  - docs/tools/output_blocks.py
  - docs/tools/repository_links.py
  - docs/tools/self_contained.py
  - docs/tools/table_pipes.py

theme:
  name: material
  font: false # The theme would load fonts from another host.
  icon:
    logo: material/lan
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: material/weather-sunny, name: Switch to light mode}
extra_css: [site.css]

plugins:
  - search:
      # Also split at punctuation, so that "wait" finds Cluster.wait.
      separator: '[\s\-,:=\[\]()"`/]+|\.(?!\d)'

# Only syntax that a code host renders too.
markdown_extensions:
  - tables
  - pymdownx.highlight:
      # For docs/tools/output_blocks.py and site.css.
      pygments_lang_class: true
      line_spans: __line
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

# "repository/" is the root of the repository: see docs/tools/repository_links.py.
nav:
  - Manual:
      - index.md
      - getting-started.md
      - containers.md
      - terminals.md
      - testing.md
      - concepts.md
      - flannel.md
      - calico.md
      - gossip.md
      - weave.md
      - services.md
      - faults.md
      - troubleshooting.md
  - Emulator:
      - Clusters:
          - clusters.md
          - real-control-plane.md
          - machines.md
          - deploying.md
      - Networks:
          - networks.md
          - network-policies.md
          - load-balancers.md
          - ipv6.md
          - racks.md
          - topologies.md
          - routing-protocol.md
          - routing-daemons.md
          - cni-plugin.md
          - incidents.md
  - Programs:
      - workloads.md
      - dns.md
      - ingress.md
      - real-programs.md
  - Tools:
      - Diagnosing:
          - diagnosis.md
          - trace.md
          - changes.md
          - map.md
          - reach.md
          - dumps.md
      - Testing:
          - serving.md
          - own-manifests.md
          - shared-cluster.md
          - attached-tests.md
          - network-state.md
          - test-reports.md
          - virtual-time.md
          - fault-search.md
          - replicated-servers.md
          - kind.md
      - Teaching:
          - tutorials.md
          - lessons.md
          - compare.md
          - browser.md
          - browser-sessions.md
          - writing-lessons.md
  - Reference:
      - Interfaces:
          - cli.md
          - cluster-file.md
          - python-api.md
          - node-api.md
          - topology-api.md
          - reach-api.md
          - extension-api.md
      - Features and limits:
          - features.md
          - metrics-and-limits.md
          - fields.md
      - Emulator:
          - host.md
          - status.md
          - components.md
          - compose-reference.md
          - control-plane-reference.md
          - machines-reference.md
          - clients.md
          - api-server.md
          - system-pods.md
          - network-reference.md
          - gossip-members.md
          - protocol-messages.md
          - rack-reference.md
          - ingress-reference.md
          - fault-reference.md
      - Programs:
          - images.md
          - shells.md
          - programs-reference.md
      - Tools:
          - findings.md
          - diagnosis-limits.md
          - journal-reference.md
          - reach-reference.md
          - dump-reference.md
          - testing-reference.md
          - served-code.md
          - search-reference.md
          - compare-reference.md
          - lesson-reference.md
          - tutorial-reference.md
  - Project:
      - repository/ARCHITECTURE.md
      - repository/CONTRIBUTING.md
      - common-changes.md
      - test-suite.md
      - benchmarks.md
      - evaluation.md
      - repository/SECURITY.md
      - repository/CHANGELOG.md
