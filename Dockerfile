# One image for all cluster components; the command selects the component (see compose.yaml).
#
#   docker build -t podwire .
#   docker build -t podwire-tests --target tests .    # the same with pytest
#
# BASE may be any image with Python 3.15 or newer, the venv module and glibc 2.28 or newer.  Alpine
# does not work, because google-re2 has no wheel for musl.
#
# The packet path is compiled to C.  If BASE has no C compiler, the build stage installs one with
# apt-get or dnf.  --build-arg PACKET_PATH=pure needs none, and gives a slower image; it is
# the default of compose.yaml.  --build-arg MYPYC_OPT_LEVEL=0 compiles faster, to slower code.
#
# To use a private package index, pass pip's variables: --build-arg PIP_INDEX_URL=https://...,
# PIP_EXTRA_INDEX_URL, PIP_TRUSTED_HOST.  To trust a private CA, save its PEM certificate as
# NAME.crt next to this file.  Neither is stored in the final image.
ARG BASE=python:3.15-slim

FROM ${BASE} AS build
WORKDIR /opt/podwire
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
ARG PIP_TRUSTED_HOST
# Install dependencies first: they change less often than the code.  The build tools get a separate
# environment, which stays in this stage.  Both packet paths share this layer, so it has no mypyc.
COPY locks/requirements.lock locks/requirements-build.lock *.crt ./
RUN if ls ./*.crt >/dev/null 2>&1; then \
      cat "${PIP_CERT:-/etc/ssl/certs/ca-certificates.crt}" ./*.crt >authorities.pem 2>/dev/null; \
      export PIP_CERT=$PWD/authorities.pem; \
    fi \
 && python3 -m venv venv \
 && python3 -m venv --without-pip tools \
 && venv/bin/pip install --no-cache-dir --disable-pip-version-check --require-hashes -r requirements.lock \
 && sed -E '/^(ast-serialize|librt|mypy|setuptools)==/,/[^\\]$/d' requirements-build.lock >pure.lock \
 && venv/bin/pip --python tools install --no-cache-dir --disable-pip-version-check --no-compile --require-hashes -r pure.lock
# orjson speeds up JSON, but its wheels need glibc 2.39.
COPY locks/requirements-image.lock ./
RUN printf 'glibc 2.39\n%s\n' "$(getconf GNU_LIBC_VERSION)" | sort -CV || exit 0; \
    [ ! -e authorities.pem ] || export PIP_CERT=$PWD/authorities.pem; \
    venv/bin/pip install --no-cache-dir --disable-pip-version-check --require-hashes -r requirements-image.lock
ARG PACKET_PATH=compiled
RUN case "$PACKET_PATH" in \
      pure) exit 0 ;; \
      compiled) ;; \
      *) echo "podwire: PACKET_PATH is '$PACKET_PATH'; use compiled or pure" >&2; exit 2 ;; \
    esac; \
    include=$(python3 -c 'import sysconfig; print(sysconfig.get_path("include"))'); \
    can_compile() { echo '#include <Python.h>' | cc -I"$include" -fsyntax-only -x c - 2>/dev/null; }; \
    can_compile && exit 0; \
    [ -e "$include/Python.h" ] && headers= || headers=python3-dev; \
    ca=; [ ! -e authorities.pem ] || ca=$PWD/authorities.pem; \
    if command -v apt-get >/dev/null; then \
      apt="apt-get -qq ${ca:+-o Acquire::https::CaInfo=$ca}"; \
      $apt update && DEBIAN_FRONTEND=noninteractive $apt install -y --no-install-recommends gcc libc6-dev $headers; \
    elif dnf=$(command -v dnf || command -v microdnf); then \
      "$dnf" install -y ${ca:+--setopt=sslcacert=$ca} gcc ${headers:+python3-devel}; \
    fi; \
    can_compile || { \
      echo "podwire: cannot install a C compiler and Python's headers in the base image." \
        "Choose a BASE that has them, or build the slower, pure Python packet path with" \
        "--build-arg PACKET_PATH=pure (Docker Compose: PODWIRE_PACKET_PATH=pure)." >&2; \
      exit 1; }
RUN [ "$PACKET_PATH" = compiled ] || exit 0; \
    [ ! -e authorities.pem ] || export PIP_CERT=$PWD/authorities.pem; \
    venv/bin/pip --python tools install --no-cache-dir --disable-pip-version-check --no-compile --require-hashes -r requirements-build.lock
COPY pyproject.toml hatch_build.py README.md LICENSE ./
COPY podwire podwire
COPY emulator emulator
COPY agents agents
COPY etcd etcd
ARG MYPYC_OPT_LEVEL
RUN if [ "$PACKET_PATH" = compiled ]; then export HATCH_BUILD_HOOK_ENABLE_CUSTOM=1; fi \
 && tools/bin/python -m hatchling build -t wheel -d dist \
 && venv/bin/pip install --no-cache-dir --disable-pip-version-check --no-deps --no-index dist/*.whl \
 && venv/bin/python -P -m podwire.node_tools install venv

# Copies of what compose.yaml mounts, for a clone that only its owner can read; see
# podwire/compose_entrypoint.py.  A cluster file that may have a secret stays out of the image.
FROM ${BASE} AS copies
WORKDIR /copies/runtime
COPY examples/compose-cluster.yaml etc/podwire/cluster.yaml
COPY examples/routing etc/podwire/examples/routing
COPY examples/compose-service/proxy.py proxy.py
COPY examples/compose-tests /copies/tests
RUN chmod -R a+rX /copies \
 && if grep -qiE 'password|encryption|user' etc/podwire/cluster.yaml; then rm etc/podwire/cluster.yaml; fi

FROM ${BASE} AS unprivileged
# The official images have no bytecode, and a read-only container would compile it in each process.
RUN python3 -m compileall -q -x '/(site-packages|tests?|idlelib|lib2to3|tkinter|turtledemo)/' \
      "$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')" \
 && install -d -o 65534 -g 65534 -m 700 /var/lib/podwire /var/lib/etcd \
 && install -d -o 65534 -g 65534 /reports \
 && echo '. /opt/podwire/venv/podwire-node-tools.bashrc' >>/etc/bash.bashrc
ENV PATH=/opt/podwire/venv/bin:$PATH \
    PODWIRE_HOME=/var/lib/podwire \
    PODWIRE_HEALTH=/dev/shm/podwire-health \
    PYTHONUNBUFFERED=1 \
    PYTHONDONTWRITEBYTECODE=1
USER 65534:65534

FROM unprivileged AS runtime
COPY --from=build /opt/podwire/venv /opt/podwire/venv
COPY --from=copies /copies/runtime /opt/podwire/copies
# In a node's container, ip, etcdctl and the like run on the node; see podwire/node_tools.py.
ENV PATH=$PATH:/opt/podwire/venv/podwire-node-tools
WORKDIR /var/lib/podwire
ENTRYPOINT ["podwire"]

FROM build AS build-tests
ARG PIP_INDEX_URL
ARG PIP_EXTRA_INDEX_URL
ARG PIP_TRUSTED_HOST
# What a test suite needs besides pytest and pytest-asyncio: pip's requirements, separated by spaces.
ARG PACKAGES
COPY locks/requirements-tests.lock ./
RUN set -ef; \
    [ ! -e authorities.pem ] || export PIP_CERT=$PWD/authorities.pem; \
    venv/bin/pip install --no-cache-dir --disable-pip-version-check --require-hashes -r requirements-tests.lock; \
    [ -z "$PACKAGES" ] || venv/bin/pip install --no-cache-dir --disable-pip-version-check $PACKAGES

FROM unprivileged AS tests
COPY --from=build-tests /opt/podwire/venv /opt/podwire/venv
COPY --from=copies /copies/tests /opt/podwire/copies/tests
ENV HOME=/tmp
WORKDIR /tests
ENTRYPOINT ["python3", "-m", "pytest"]

# The last stage is the default target.
FROM runtime
