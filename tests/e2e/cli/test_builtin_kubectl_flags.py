"""The built-in kubectl and the stock one give the same results for the same command lines.

Each has its own API server, without controllers.  Both get the lines of a script in order.  Exit
codes, stdout and stderr must be equal, apart from values that the servers or the clients draw.
"""

from __future__ import annotations

import asyncio
import re
import shlex
from typing import TYPE_CHECKING, Final

import pytest

from podwire.cli.builtin_kubectl import _download, _HostMachine, _Terminal
from podwire.emulator.userland.shell.commands.kubectl.kubectl import run_kubectl
from podwire.emulator.userland.shell.context import Buffer
from tests.support.apiserver.api_servers import KUBECTLS, Result, api_server

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.apiserver.api_servers import RunningApiServer

pytestmark = [
    pytest.mark.e2e,
    pytest.mark.skipif("bundled" not in KUBECTLS, reason="the pinned kubectl is not installed"),
]

FILES: Final = {
    "dns.yaml": """
        apiVersion: v1
        kind: Pod
        metadata: {name: dns, labels: {app: dns}}
        spec:
          containers:
          - name: main
            image: coredns
            ports:
            - {containerPort: 53, protocol: UDP}
            - {containerPort: 53}
            - {containerPort: 123, protocol: UDP}
        """,
    "one.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: map}\ndata: {a: one}",
    "two.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: map}\ndata: {a: two}",
    "both.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: map}\ndata: {a: one, b: two}",
    "review.yaml": """
        apiVersion: authorization.k8s.io/v1
        kind: SelfSubjectAccessReview
        spec: {resourceAttributes: {verb: get, resource: pods}}
        """,
    "settings/app.env": "# A comment.\nA=1\n\n  B=two words=2\n",
    "settings/name.txt": "{{.metadata.name}}\n",
}
# SHOW stands for "--dry-run=client -o yaml".  After "!", both must fail, in any words.
SCRIPTS: Final = {
    "run": """
        run a --image=busybox --restart=Never sleep 600 SHOW
        run a --image=b --command --env=A=1,2 --env=B= -l x=y,z=w --port=80 -n shop SHOW sh -- -c id
        run a --image=b --annotations=a=b --image-pull-policy=Never --privileged SHOW
        run a --image=b --port=80 --expose SHOW
        run a --image=b --port=80 --expose -l x=y SHOW
        run a --image=b --overrides='{"apiVersion":"v1","spec":{"nodeName":"node-0"}}' SHOW
        run a --image=b --overrides='{"spec":{"containers":[{"name":"c","image":"d"}]}}' SHOW
        run a --image=b --override-type=strategic SHOW \
            --overrides='{"spec":{"containers":[{"name":"a","tty":true}]}}'
        run a --image=b --override-type=json SHOW \
            --overrides='[{"op":"add","path":"/spec/hostNetwork","value":true}]'
        ! run a --image=b --overrides='{spec'
        run a --image=b --overrides={} --override-type=other
        run a --image=b --restart=Sometimes
        run a --image=b --expose
        run a --image=b --dry-run=maybe
        ! run a --image=b -o table
        run a --image=b --dry-run=server
        get pods
        """,
    "expose": """
        create -f dns.yaml
        expose pod dns SHOW
        expose pod dns --port=123 --target-port=ntp --name=time -n default SHOW
        expose pod dns --port=80 --type=LoadBalancer --load-balancer-ip=192.0.2.1 SHOW
        expose pod dns --port=80 --overrides='{"spec":{"internalTrafficPolicy":"Local"}}' SHOW
        expose pod dns --session-affinity=Sticky
        create deploy web --image=nginx
        expose deploy web
        expose deploy web --cluster-ip=None SHOW
        expose deploy web --port=80 --template={{.spec.selector}}
        set selector svc web app=dns,tier=a
        get svc web -o jsonpath={.spec.selector}
        ! set selector deploy web a=b
        """,
    "ingress": """
        create ingress a --class=nginx --rule=shop.test/cart*=cart:8080 SHOW
        create ing a --rule=a.test/=a:http,tls=s --rule=b.test/*=b:80,tls=s --rule=/x=c:1,tls \
            --rule=a.test/y=d:2 --rule=*.c.test/=e:3,tls --annotation a/b=c=d,e --annotation f= SHOW
        create ingress a --default-backend=web:http -n shop SHOW
        create ingress a --rule=a.test=web:80
        create ingress a --rule=a.test/=web:80 --annotation=b
        create ingress a --default-backend=web
        create ingress a
        create ingress a b --rule=/=web:80
        create ingress a --rule=/=web:80 --image=b
        -n default create ingress a --rule=/=web:80
        """,
    "rbac": """
        create role a --verb=get,list --verb=get --resource=po,deploy.apps,pods/log,ing SHOW
        create role a --verb=* --resource=*.apps --resource-name=x SHOW
        create role a --verb=look --resource=pods
        ! create role a --verb=get --resource=nothing
        create role a --resource=pods
        create clusterrole a --verb=get --resource=nodes --non-resource-url=/logs/* SHOW
        create clusterrole a --verb=impersonate --resource=users SHOW
        create clusterrole a --aggregation-rule=a=b SHOW
        create rolebinding a --role=a --user=u --group=g --serviceaccount=default:s SHOW
        create rolebinding a --role=a --clusterrole=a
        create rolebinding a --role=a --serviceaccount=s
        create clusterrolebinding a --clusterrole=view --user=u
        set subject clusterrolebinding a --user=u --group=g
        get clusterrolebinding a -o jsonpath={.subjects}
        create sa a SHOW
        create token nobody
        """,
    "create": """
        create deployment a --image=registry.k8s.io/serve_hostname:v1 --image=b -r 2 --port=80 SHOW
        create deployment a --image=busybox SHOW -- sleep 1d
        create job a --image=busybox SHOW -- date
        create cronjob a --image=busybox --schedule='* * * * *' SHOW -- date
        create cj a --image=busybox --schedule=@daily --restart=Never
        create job b --from=cronjob/a SHOW
        create ns a SHOW
        create quota a --hard=cpu=0.5,pods=2 --scopes=NotTerminating SHOW
        create pdb a --selector='a=b,c in (d)' --min-available=50% SHOW
        create priorityclass a --value=5 --description=b SHOW
        create service nodeport a --tcp=80:http --node-port=30080 SHOW
        create svc clusterip a --clusterip=None SHOW
        create service externalname a --external-name=b.test SHOW
        create cm a --from-env-file=settings/app.env SHOW
        create cm a --from-file=settings --from-file=b=one.yaml --from-literal=c=d,e SHOW
        create cm a --from-literal=a=1 --from-literal=a=2
        create cm a --from-file=missing
        create secret generic a --from-literal=a=b SHOW
        create secret docker-registry a --docker-username=u --docker-password=p SHOW
        create secret tls a --cert=cert.pem --key=key.pem SHOW
        create secret tls a --cert=one.yaml --key=key.pem
        """,
    "change": """
        create deployment web --image=nginx --image=redis
        set image deploy/web redis=redis:7 --dry-run=client
        set image deploy/web redis=redis:8
        set image deploy/web redis=redis:8
        set env deploy/web -c nginx B=1 A=2 -e C=3
        set env deploy/web -c 'n*' B=4 A-
        create cm map --from-literal=KEY=value
        set env deploy/web --from=cm/map --prefix=MY_
        set env deploy/web --list
        set resources deploy web -c redis --limits=cpu=0.2 --requests=memory=1Mi
        set sa deploy web builder
        scale deploy web --replicas=3 --dry-run=server
        patch deploy web -p '{"spec":{"paused":true}}' --dry-run=client
        get deploy web -o jsonpath={.spec}
        set image -f dns.yaml main=other --local -o jsonpath={..image}
        label deploy web a=b --dry-run=client -o jsonpath={.metadata.labels}
        label deploy -A --field-selector=metadata.name=web c=d
        label deploy web app-
        label deploy web --list
        annotate deploy web a=b
        annotate deploy web a=b
        annotate deploy web a=c
        annotate deploy web --list
        """,
    "apply": """
        apply --server-side -f one.yaml --field-manager=first
        ! apply --server-side -f two.yaml
        apply --server-side -f two.yaml --dry-run=client
        apply -f two.yaml --force-conflicts
        apply --server-side -f two.yaml --force-conflicts
        get cm map --show-managed-fields -o jsonpath={.data.a},{..manager}
        apply -f dns.yaml -f two.yaml --dry-run=server --server-side -o jsonpath={.items[*].kind}
        wait --for=create pod/dns --timeout=0 --for=condition=Ready
        delete cm map --dry-run=client
        delete cm map --dry-run=server
        delete cm -A --field-selector=metadata.name=map
        delete cm --field-selector=metadata.name=map
        wait --for=delete cm -l a=b
        """,
    "managers": """
        create -f one.yaml
        label cm map c=d
        patch cm map -p '{"data":{"c":"d"}}'
        get cm map --show-managed-fields -o jsonpath={..manager}
        delete cm map
        apply -f both.yaml
        get cm map --show-managed-fields -o jsonpath={..manager}
        apply --server-side -f one.yaml
        get cm map -o jsonpath={.data},{.metadata.annotations}
        create -f review.yaml
        create -f review.yaml -o jsonpath={.status.allowed}
        """,
    "get": r"""
        create -f dns.yaml
        get --raw /api/v1/namespaces/default/pods?labelSelector=app%3Dother
        get --raw /api/v1/namespaces/default/pods/other
        get pods --raw /version
        get po -o go-template='{{range .items}}{{.metadata.name}} {{.status.podIP}}{{"\n"}}{{end}}'
        get pod dns --template='{{(index (index .spec.containers 0).ports 2).containerPort}}'
        get pod dns -o go-template-file=settings/name.txt
        get po dns -o template --template='{{range $k, $v := .metadata.labels}}{{$k}}={{$v}}{{end}}'
        get pod dns --template='{{range $i, $p := (index .spec.containers 0).ports -}} \
            {{if eq .protocol "TCP"}}t{{else if and (gt $i 1) (not .name)}}{{break}} \
            {{- else}}{{printf "%-5s|%03d|%q|%v|%d" .protocol $i "a" $p "b"}}{{end}}{{end}}'
        get pod dns --template='{{with .a}}a{{else}}{{"aGk=" | base64decode | len}}{{end}}{{.a.b}}'
        get po dns --template='{{$n := 1}}{{if exists . "spec"}}{{$n = 2}}{{end}}{{print $n 3 "a"}}'
        get pod dns --template='{{nothing}}'
        get pod dns --template='{{.metadata.labels.a-b}}'
        ! get pod dns --template='{{index .spec.containers 1}}'
        get pod dns -o go-template
        get pod dns -L missing,app
        get pod dns -o jsonpath-as-json={..containerPort}
        get pod dns -o jsonpath={.spec.containers[].image}
        delete pod dns --force --dry-run=client
        delete pod dns --force
        api-resources --verbs=create --api-group=authorization.k8s.io -o name
        """,
    "config": """
        config set-cluster z --server=https://z.test --certificate-authority=/no/ca.pem
        config set-cluster y --server=https://y.test --certificate-authority=one.yaml --embed-certs
        config set-cluster x --server=https://x.test --insecure-skip-tls-verify
        config set-credentials u --token=secret
        config set-context c --cluster=y --user=u
        config use-context c
        config set-context --current -n shop
        config get-contexts
        config view --minify --flatten
        ! config delete-cluster other
        config delete-cluster t
        config delete-user t
        config get-users
        config view
        """,
}
DRAWN: Final = re.compile(
    r"(?<=serve-hostname-)\w{5}|\S+/config$|\b\d+s +|(?<=uid: ).*|(?<=\"resourceVersion\":\")\d+",
    re.MULTILINE,
)


async def built_in(server: RunningApiServer, words: list[str]) -> Result:
    machine = _HostMachine({"KUBECONFIG": str(server.folder / "config")}, _Terminal())
    machine.stdout, machine.stderr = Buffer(), Buffer()
    code = await run_kubectl(machine, words, download=_download)
    return Result(code, machine.stdout.text, machine.stderr.text)


def comparable(result: Result) -> Result:
    return result._replace(out=DRAWN.sub("…", result.out))


@pytest.mark.parametrize("script", SCRIPTS)
async def test_both_give_the_same_results(
    script: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("stock", "built-in", "settings"):
        (tmp_path / name).mkdir()
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    differences = []
    async with api_server(tmp_path / "stock") as stock, api_server(tmp_path / "built-in") as own:
        stock.kubectl_path = KUBECTLS["bundled"]
        (tmp_path / "cert.pem").symlink_to(stock.pki.cert)
        (tmp_path / "key.pem").symlink_to(stock.pki.key)
        for line in SCRIPTS[script].replace("\\\n", "").strip().splitlines():
            words = shlex.split(line.replace("SHOW", "--dry-run=client -o yaml"))
            only_fails = words[0] == "!"
            words = words[only_fails:]
            expected, got = await asyncio.gather(stock.kubectl(*words), built_in(own, words))
            if only_fails:
                is_same = expected.code == got.code == 1 and got.err.startswith("error: ")
            else:
                is_same = comparable(expected) == comparable(got)
            if not is_same:
                differences.append(f"{line.strip()}\n  stock:    {expected}\n  built-in: {got}")
    assert not differences, "\n".join(differences)
