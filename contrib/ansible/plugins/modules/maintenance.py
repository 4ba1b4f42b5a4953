DOCUMENTATION = r"""
module: maintenance
short_description: Begin or end maintenance of a host
description:
  - With C(present) the task ends when no guest runs on the host, so that it may be switched off. It fails where a guest can't leave.
extends_documentation_fragment: pollux.cluster.api
options:
  host: {description: The host's name in the cluster., type: str, required: true}
  state: {description: Whether the host is in maintenance., type: str, choices: [present, absent], default: present}
  note: {description: "What is done there, for the others.", type: str}
"""

EXAMPLES = r"""
- name: The guests leave
  pollux.cluster.maintenance: {host: "{{ inventory_hostname_short }}", note: new kernel}
  delegate_to: localhost
"""

RETURN = r"""
guests: {description: What becomes of each guest that has something on the host., returned: when changed, type: list}
"""

from ..module_utils.api import Error
from ..module_utils.task import run


def work(task):
    host, on, note = task.params["host"], task.params["state"] == "present", task.params["note"]
    status = task.api.get("status")
    members = {m["name"]: m for m in status["members"]}
    if host not in members:
        raise Error(f"{host!r} is no member of the cluster, which has {', '.join(members)}")
    has = members[host].get("maintenance")
    before = dict(maintenance=bool(has), note=(has or {}).get("note", ""))
    after = dict(maintenance=on, note=(before["note"] if note is None else note) if on else "")
    # An earlier run may have given up waiting for them.
    staying = on and any(g["primary"] == host for g in status["guests"])
    if task.differs(before, after) or staying:
        request = dict(on=on, note=after["note"], wait_seconds=task.params["timeout"])
        if on and "until" in (has or {}):  # it still ends at its scheduled time
            request["until"] = has["until"]
        if on and has and "maintenance_revision" in members[host]:
            request["revision"] = members[host]["maintenance_revision"]
        answer = task.operate(("members", host, "maintenance"), request)
        task.result["guests"] = answer["guests"] or []


if __name__ == "__main__":
    run(work, dict(host=dict(type="str", required=True), state=dict(type="str", choices=["present", "absent"], default="present"), note=dict(type="str")))
