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
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

# "repository/" is the root of the repository: see docs/tools/repository_links.py.
nav:
  - Start:
      - Overview: index.md
      - getting-started.md
      - containers.md
      - terminals.md
      - testing.md
      - troubleshooting.md
  - How it works:
      - concepts.md
      - networks.md
      - flannel.md
      - calico.md
      - gossip.md
      - weave.md
      - services.md
      - network-policies.md
      - dns.md
  - Labs:
      - tutorials.md
      - lessons.md
      - incidents.md
      - racks.md
      - topologies.md
      - load-balancers.md
      - ipv6.md
      - compare.md
      - routing-protocol.md
      - browser.md
      - browser-sessions.md
  - Run a cluster:
      - clusters.md
      - workloads.md
      - real-programs.md
      - ingress.md
      - faults.md
      - diagnosis.md
      - trace.md
      - changes.md
      - map.md
      - real-control-plane.md
      - machines.md
      - deploying.md
  - Test your software:
      - serving.md
      - attached-tests.md
      - network-state.md
      - virtual-time.md
      - fault-search.md
      - replays.md
      - real-time-search.md
      - long-searches.md
      - replicated-servers.md
      - reach.md
      - dumps.md
      - kind.md
  - Reference:
      - cli.md
      - reach-reference.md
      - cluster-file.md
      - python-api.md
      - extension-api.md
      - host.md
      - status.md
      - components.md
      - clients.md
      - api-server.md
      - system-pods.md
      - gossip-members.md
      - protocol-messages.md
      - rack-reference.md
      - fault-reference.md
      - compare-reference.md
      - images.md
      - shells.md
      - served-code.md
      - search-reference.md
      - writing-lessons.md
      - features.md
      - fields.md
      - findings.md
      - diagnosis-limits.md
      - test-reports.md
      - benchmarks.md
      - evaluation.md
  - Project:
      - repository/CONTRIBUTING.md
      - common-changes.md
      - test-suite.md
      - repository/ARCHITECTURE.md
      - repository/SECURITY.md
      - upgrading.md
      - repository/CHANGELOG.md
