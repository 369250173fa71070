#!/usr/bin/env bash
# Download the programs of a real Kubernetes, and the base of Podwire's image, into the directory $1.
# Nothing is installed, and what is already there is kept.  It needs micromamba and Debian's apt.
set -euo pipefail
peers=$1

conda() {
  local name=$1 program=$2
  shift 2
  [ -x "$peers/$name/bin/$program" ] || micromamba create -q -y -p "$peers/$name" -c conda-forge "$@" >/dev/null
}

debian() {
  local name=$1 partial package
  shift
  [ ! -d "$peers/$name" ] || return 0
  partial=$(mktemp -d "$peers/partial.XXXXXX")
  (cd "$partial" && apt-get download -qq "$@" 2>/dev/null)
  for package in "$partial"/*.deb; do dpkg -x "$package" "$partial/files"; done
  mv "$partial/files" "$peers/$name"
  rm -r "$partial"
}

mkdir -p "$peers"
debian containerd containerd runc containernetworking-plugins
debian image-base libc6 libgcc-s1 libstdc++6 busybox-static
conda kubernetes-server kubelet kubernetes-server=1.34
conda kubernetes-services coredns coredns etcd
conda clients/kubectl-1.34 kubectl kubernetes-client=1.34
conda clients/helm-4 helm kubernetes-helm=4
conda python-3.15 python3 python=3.15
