DOCUMENTATION = r"""
module: snapshot
short_description: Make or delete a snapshot of a guest
description: The task ends when the snapshot is whole. One of that name that is there already stays as it is.
extends_documentation_fragment: pollux.cluster.api
options:
  guest: {description: The guest's name., type: str, required: true}
  name: {description: The snapshot's name., type: str, required: true}
  state: {description: Whether it is there., type: str, choices: [present, absent], default: present}
  note: {description: What it is for., type: str, default: ""}
  keep: {description: "After how many seconds it is deleted; 0: never.", type: int, default: 0}
  memory: {description: Keep the memory of a running guest too., type: bool, default: false}
"""

EXAMPLES = r"""
- name: There is a way back, for a week
  pollux.cluster.snapshot: {guest: ehr, name: before-upgrade, keep: 604800}
"""

from ..module_utils.api import Error
from ..module_utils.task import run


def work(task):
    p = task.params
    guest, name, wanted = p["guest"], p["name"], p["state"] == "present"
    # One that an earlier run has given up waiting for may be this one, and a guest gets one at a time.
    for job in task.api.get("guests", guest).get("disk_jobs", []):
        if job["kind"] == "snapshot" and not job["done"] and not task.check_mode:
            task.api.ended("another snapshot", job)
    known = task.api.get("guests", guest, "snapshots")
    has = any(s["name"] == name for s in known["snapshots"] or [])
    if not has and known.get("silent"):
        raise Error(f"it is unknown whether there is a snapshot {name}: {', '.join(known['silent'])} is not responding", "unavailable")
    if not task.differs(dict(snapshot=name) if has else {}, dict(snapshot=name) if wanted else {}):
        return
    if wanted:
        begun = task.operate(("guests", guest, "snapshot"), dict(snapshot=name, note=p["note"], keep_seconds=p["keep"], memory=p["memory"]))
        if not task.check_mode:
            task.api.finish(f"snapshot {name}", begun)
    elif task.check_mode:  # this operation has no dry run
        task.result["changed"] = True
    else:
        task.operate(("guests", guest, "delete-snapshot"), dict(snapshot=name))


if __name__ == "__main__":
    run(work, dict(
        guest=dict(type="str", required=True), name=dict(type="str", required=True), state=dict(type="str", choices=["present", "absent"], default="present"),
        note=dict(type="str", default=""), keep=dict(type="int", default=0), memory=dict(type="bool", default=False),
    ))
