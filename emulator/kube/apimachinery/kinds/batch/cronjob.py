"""CronJob: a Job at certain times (pkg/registry/batch/cronjob)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.columns import (
    AGE,
    NAME,
    SELECTOR,
    Column,
    count_at,
    number,
    printer_of,
    selector_at,
    template_columns,
    text_at,
)
from podwire.emulator.kube.apimachinery.cron import ScheduleError, parse_schedule, time_zone
from podwire.emulator.kube.apimachinery.gotext import label_selector
from podwire.emulator.kube.apimachinery.kinds.batch.jobspec import validate_job_spec
from podwire.emulator.kube.apimachinery.kinds.podspec.advice import advise_job_template
from podwire.emulator.kube.apimachinery.kinds.podspec.defaults import set_pod_spec_defaults
from podwire.emulator.kube.apimachinery.kinds.workload import validate_not_negative
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import dig, set_default, sub
from podwire.emulator.kube.apimachinery.resources import ALL, STATUS, ResourceType, Strategy
from podwire.emulator.kube.apimachinery.times import age

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object


_MAX_NAME: Final = 52
_POLICIES: Final = ("Allow", "Forbid", "Replace")


def _set_defaults(obj: Object) -> None:
    spec = sub(obj, "spec")
    set_default(spec, "concurrencyPolicy", "Allow")
    set_default(spec, "suspend", False)
    set_default(spec, "successfulJobsHistoryLimit", 3)
    set_default(spec, "failedJobsHistoryLimit", 1)
    sub(sub(spec, "jobTemplate"), "metadata")
    template = sub(spec["jobTemplate"], "spec")
    set_pod_spec_defaults(sub(sub(template, "template"), "spec"))


def _validate_name(name: str) -> list[str]:
    """Its Jobs have eleven characters more, and are the value of a label."""
    out = dns1123_subdomain(name)
    if len(name) > _MAX_NAME:
        out.append(f"must be no more than {_MAX_NAME} characters")
    return out


def _validate(obj: Object) -> list[FieldError]:
    spec = obj.get("spec") or {}
    out = _validate_schedule(spec)
    out += fe.one_of("spec.concurrencyPolicy", spec.get("concurrencyPolicy"), _POLICIES)
    out += validate_not_negative(
        spec, "startingDeadlineSeconds", "successfulJobsHistoryLimit", "failedJobsHistoryLimit"
    )
    job = dig(spec, "jobTemplate", "spec") or {}
    found = validate_job_spec(job)
    if job.get("selector") is not None:
        shown = fe.Text(label_selector(job["selector"]))
        found.append(fe.invalid("spec.selector", shown, "`selector` will be auto-generated"))
    return out + [error._replace(field=f"spec.jobTemplate.{error.field}") for error in found]


def _validate_schedule(spec: Object) -> list[FieldError]:
    out: list[FieldError] = []
    schedule, zone = str(spec.get("schedule") or ""), spec.get("timeZone")
    if not schedule:
        out.append(fe.required("spec.schedule"))
    elif "TZ" in schedule:
        text = "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"
        out.append(fe.invalid("spec.schedule", schedule, text))
    else:
        try:
            parse_schedule(schedule)
        except ScheduleError as error:
            out.append(fe.invalid("spec.schedule", schedule, str(error)))
    if zone is None:
        return out
    if not zone:
        out.append(fe.invalid("spec.timeZone", zone, "timeZone must be nil or non-empty string"))
    elif zone.lower() == "local":
        text = (
            "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"
        )
        out.append(fe.invalid("spec.timeZone", zone, text))
    else:
        try:
            time_zone(zone)
        except ScheduleError as error:
            out.append(fe.invalid("spec.timeZone", zone, str(error)))
    return out


def _last_schedule(obj: Object, now: float) -> str:
    last = dig(obj, "status", "lastScheduleTime")
    return age(last, now) if last else "<none>"


KIND: Final = ResourceType(
    group="batch",
    version="v1",
    kind="CronJob",
    plural="cronjobs",
    short_names=("cj",),
    categories=ALL,
    subresources=(STATUS,),
    schema="batch.v1.CronJob",
    printer=printer_of(
        NAME,
        Column("Schedule", "The schedule in Cron format.", cell=text_at("spec", "schedule")),
        Column(
            "Timezone",
            "The time zone name for the given schedule.",
            cell=text_at("spec", "timeZone", empty="<none>"),
        ),
        Column(
            "Suspend",
            "Whether subsequent executions are suspended.",
            cell=lambda obj, _: str(bool(dig(obj, "spec", "suspend"))),
        ),
        number("Active", "Currently running jobs.", count_at("status", "active")),
        Column(
            "Last Schedule", "When was the last time the job was scheduled.", cell=_last_schedule
        ),
        AGE,
        *template_columns("spec", "jobTemplate", "spec", "template"),
        SELECTOR._replace(cell=selector_at("spec", "jobTemplate", "spec", "selector")),
    ),
    strategy=Strategy(
        validate_name=_validate_name,
        set_defaults=_set_defaults,
        validate=_validate,
        advise=advise_job_template,
        has_generation=True,
    ),
)
