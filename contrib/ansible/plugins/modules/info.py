DOCUMENTATION = r"""
module: info
short_description: Show the status of the cluster and its guests
description: It changes nothing. A viewer's token is enough.
extends_documentation_fragment: pollux.cluster.api
"""

EXAMPLES = r"""
- name: Go on when any one machine may fail
  pollux.cluster.info:
  register: cluster
  until: cluster.readiness.safe
  retries: 60
  delay: 10
"""

RETURN = r"""
guests: {description: "By name, each as C(pollux guest status -o json) has it, without its kernel's command line.", returned: always, type: dict}
members: {description: "Hosts and witnesses by name, as C(pollux host list -o json) has them.", returned: always, type: dict}
quorum: {description: "How many voters there are, and how many are reachable.", returned: always, type: dict}
busy: {description: "The guests with a backup, snapshot, restore or export in progress, which maintenance could abort.", returned: always, type: list}
alarms: {description: "The active alarms, as text.", returned: always, type: list}
readiness: {description: "What may fail now. C(safe) says that any one machine may, and C(sentence) is the first line of C(pollux status).", returned: always, type: dict}
"""

from ..module_utils.api import discreet
from ..module_utils.task import run


def is_busy(guest):
    reports = [p.get("status", {}) for p in guest["processes"] or []]
    return bool(
        guest.get("backups", {}).get("running") or any(not job.get("done") for job in guest.get("disk_jobs", []))
        or any("export" in s or "backup" in s and not s["backup"].get("done") for s in reports)
    )


def work(task):
    status = task.api.get("status")
    task.result.update(
        guests={g["name"]: discreet(g) for g in status["guests"]}, members={m["name"]: m for m in status["members"]},
        busy=[g["name"] for g in status["guests"] if is_busy(g)], quorum=status["quorum"], alarms=status["alarms"] or [], readiness=task.api.get("readiness"),
    )


if __name__ == "__main__":
    run(work, {})
