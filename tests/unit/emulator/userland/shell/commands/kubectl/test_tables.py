"""Tables of kubectl, in today's columns and in those of 2017 and 2018."""

from __future__ import annotations

from functools import partial
from typing import Any

from podwire.emulator.base.eras import ERAS
from podwire.emulator.kube.apimachinery.oldcolumns import short_duration
from podwire.emulator.userland.shell.commands.kubectl.core import tables
from podwire.emulator.userland.shell.commands.kubectl.core.release import RELEASES
from podwire.emulator.userland.shell.commands.kubectl.core.tabwriter import TabWriter
from tests.support.builders import running_pod, service

NOW = 1_534_864_788.0
CREATED = "2018-08-21T14:47:48Z"  # 1,920 s before NOW


RUNNING = {"ready": True, "restartCount": 0, "state": {"running": {}}}
listed_pod = partial(
    running_pod,
    node="kube-1",
    app="web",
    ip="10.36.0.1",
    metadata={"creationTimestamp": CREATED},
    status={"containerStatuses": [RUNNING]},
)


WEBUI = service(
    "webui",
    type="NodePort",
    clusterIP="10.108.88.182",
    ports=[{"port": 80, "protocol": "TCP", "nodePort": 32015}],
    metadata={"creationTimestamp": CREATED},
)


def printed(era: str, kind: str, *objects: dict[str, Any], **style: Any) -> str:
    release = RELEASES[ERAS[era].tools.kubectl]
    table = tables.old_table(release, kind, objects, NOW)
    return tables.TablePrinter(tables.Style(**style), release.min_width).print(table)


def test_pods_of_2018_match_the_tutorial_exactly() -> None:
    assert printed("2018", "Pod", listed_pod("rng-d94d56d4f-twlwz"), wide=True) == (
        "NAME                  READY     STATUS    RESTARTS   AGE       IP          NODE\n"
        "rng-d94d56d4f-twlwz   1/1       Running   0          32m       10.36.0.1   kube-1\n"
    )


def test_services_had_no_type_in_2017() -> None:
    assert printed("2018", "Service", WEBUI) == (
        "NAME      TYPE       CLUSTER-IP      EXTERNAL-IP   PORT(S)        AGE\n"
        "webui     NodePort   10.108.88.182   <none>        80:32015/TCP   32m\n"
    )
    assert printed("2017", "Service", WEBUI) == (
        "NAME      CLUSTER-IP      EXTERNAL-IP   PORT(S)        AGE\n"
        "webui     10.108.88.182   <nodes>       80:32015/TCP   32m\n"
    )


def test_labels_become_columns() -> None:
    text = printed("2018", "Pod", listed_pod("a"), label_columns=("app", "x.io/tier"), labels=True)
    assert text.splitlines()[0].split()[-3:] == ["APP", "TIER", "LABELS"]
    assert text.splitlines()[1].split()[-3:] == ["web", "<none>", "app=web"]


def test_rows_that_come_later_keep_the_columns() -> None:
    release = RELEASES["1.11"]
    printer = tables.TablePrinter(tables.Style(), release.min_width)
    first = printer.print(tables.old_table(release, "Pod", [listed_pod("a-long-name")], NOW))
    later = printer.print(tables.old_table(release, "Pod", [listed_pod("short")], NOW))
    assert later.index("1/1") == first.splitlines()[1].index("1/1")
    assert "NAME" not in later


def test_ages_had_one_unit() -> None:
    seconds = (-5, 0, 59, 60, 3599, 3600, 86399, 86400, 364 * 86400, 800 * 86400)
    ages = "<invalid> 0s 59s 1m 59m 1h 23h 1d 364d 2y"
    assert " ".join(map(short_duration, seconds)) == ages


def test_the_tab_writer_makes_columns_of_neighbouring_lines() -> None:
    text = (
        "Name:\tweb\nLabels:\tapp=web\n\ttier=a\nplain\nConditions:\n  Type\tStatus\n  Ready\tTrue "
    )
    assert TabWriter(0, 8, 2).align(text) == (
        "Name:    web\nLabels:  app=web\n         tier=a\nplain\nConditions:\n"
        "  Type   Status\n  Ready  True "
    )
    assert TabWriter(0, 8, 1, tabs=True).align("Name:\tweb\nController:\tx") == (
        "Name:\t\tweb\nController:\tx"
    )
