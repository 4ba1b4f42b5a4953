DOCUMENTATION = r"""
module: backup_plan
short_description: Give a guest a plan for backups, or end it
description: What a task does not name stays as it is, or is as with C(pollux backup plan set) in a new plan.
extends_documentation_fragment: pollux.cluster.api
options:
  guest: {description: The guest's name., type: str, required: true}
  state: {description: Whether it has a plan. Backups stay when it ends., type: str, choices: [present, absent], default: present}
  directory: {description: Where the backups go on the host that makes them., type: str}
  schedule: {description: "Like C(daily 02:00), C(mon-fri 12:00,22:00) or C(every 6h).", type: str}
  zone: {description: "The schedule's time zone, like C(Europe/Berlin). In a new plan UTC.", type: str}
  no_freeze: {description: Leave the file systems of the guest unfrozen., type: bool}
  keep: {description: How many of the newest backups can always be restored., type: int}
  keep_hourly: {description: Also keep one backup for each of this many hours., type: int}
  keep_daily: {description: Also keep one backup for each of this many days., type: int}
  keep_weekly: {description: Also keep one backup for each of this many weeks., type: int}
  keep_monthly: {description: Also keep one backup for each of this many months., type: int}
  keep_yearly: {description: Also keep one backup for each of this many years., type: int}
  lock_seconds: {description: Minimum age of the backups. It cannot be shortened for existing ones., type: int}
  allow_deletion: {description: Confirm that shortening these deletes existing backups., type: bool}
  full_every: {description: Length of a backup chain. Its first backup is a full backup. 0 means no limit., type: int}
  check: {description: Read each backup back before it counts as good., type: bool}
"""

EXAMPLES = r"""
- name: The health record is backed up every night
  pollux.cluster.backup_plan: {guest: ehr, directory: /srv/backup/ehr, schedule: daily 02:00, zone: Europe/Berlin, keep: 14}
"""

from ..module_utils.settings import based_on, given
from ..module_utils.task import run

RETENTION = ("keep_hourly", "keep_daily", "keep_weekly", "keep_monthly", "keep_yearly", "lock_seconds")


def work(task):
    p, route = task.params, ("guests", task.params["guest"], "backup-plan")
    wanted = given(dict({key: p[key] for key in ("directory", "zone", "keep", "full_every", "check", "no_freeze") + RETENTION}, when=p["schedule"]))
    guest = task.api.guest(p["guest"])
    if not guest and (task.check_mode or p["state"] == "absent"):  # in check mode an earlier task may have made it
        task.result["changed"] = task.differs({}, wanted if p["state"] == "present" else {})
        return
    backups = (guest or {}).get("backups", {})
    has = {} if "policy" in backups else backups.get("plan", {})  # a policy's plan is not the guest's own
    if p["state"] == "absent":
        if task.differs(has, {}):
            task.operate(route, {}, "DELETE")
        return
    # The daemon reports what it would make of the plan, with its defaults.
    plan = task.try_out(route, dict(has, **wanted))["plan"]
    if task.differs(has, plan):
        request = {**wanted, **plan, **given(dict(allow_deletion=p["allow_deletion"]))}  # the plan omits what the task clears
        task.operate(route, based_on(guest, "backup-plan", request))


if __name__ == "__main__":
    run(work, dict(
        guest=dict(type="str", required=True), state=dict(type="str", choices=["present", "absent"], default="present"),
        directory=dict(type="str"), schedule=dict(type="str"), zone=dict(type="str"), keep=dict(type="int"), full_every=dict(type="int"), check=dict(type="bool"),
        no_freeze=dict(type="bool"), allow_deletion=dict(type="bool"), **{key: dict(type="int") for key in RETENTION}
    ))
