DOCUMENTATION = r"""
module: guest
short_description: Make, change, start, stop or delete a guest
description:
  - Only what a task names is compared. A new guest gets the rest as from C(pollux guest create).
  - A guest is never stopped to change it. What can't change while it runs waits for its next stop, as with C(pollux guest set),
    or is refused. Disks and NICs are never removed.
extends_documentation_fragment: pollux.cluster.api
options:
  name: {description: The guest's name., type: str, required: true}
  state:
    description:
      - C(present) neither starts nor stops it. C(protected) is C(started), and waits until it has its replica.
      - C(mirrored) is the same for a guest in mirror mode, and creates a new guest in that mode.
      - Each of the two fails for an existing guest of the other kind, unless C(mode) changes that.
      - A suspended guest counts as stopped, and C(started) resumes it.
      - C(absent) deletes a guest that is stopped. Its disks are moved aside.
    type: str
    choices: [present, started, protected, mirrored, stopped, absent]
    default: present
  mode: {description: "The replication mode, as with C(pollux guest mode). It changes while the guest runs.", type: str, choices: [checkpoints, lockstep, always-lockstep, mirror]}
  force: {description: "With C(stopped) or C(absent): end a running guest at once, as by pulling its plug.", type: bool, default: false}
  clone: {description: The guest to clone. Ignored if the guest exists., type: str}
  hosts: {description: "Hosts that may hold a copy, the first one starts it. For a new guest where the cluster has two: both.", type: list, elements: str}
  firmware: {description: Boot from the guest's own disk. It can't be changed., type: str, choices: [uefi, bios]}
  kernel: {description: "Or boot this file of the hosts, or C(builtin:ledger). It can't be changed.", type: str}
  initrd: {description: The kernel's initial RAM disk. It can't be changed., type: str}
  cmdline: {description: "The kernel's command line. It can't be changed, and is not logged: it may hold passwords.", type: str}
  memory: {description: "Like C(4G). Units are powers of 1,024.", type: str}
  cpus: {description: Virtual CPUs., type: int}
  cpu: {description: "The CPU model: C(pair), C(host) or a level like C(x86-64-v3). It changes only while the guest is stopped.", type: str}
  os: {description: Its system. It changes only while the guest is stopped., type: str, choices: [linux, windows]}
  disks:
    description: Its disks, from the first one on.
    type: list
    elements: dict
    suboptions:
      size: {description: Like C(40G). A disk can only grow., type: str, required: true}
      bus: {description: What it is to the guest., type: str, choices: [virtio, sata, nvme]}
      storage: {description: The name of its storage. Change it with C(pollux guest move-disk)., type: str}
      serial: {description: The serial number that the guest reads. It can't be changed., type: str}
  networks:
    description: Its NICs, in order.
    type: list
    elements: dict
    suboptions:
      bridge: {description: The network., type: str, required: true}
      vlan: {description: "Its VLAN ID, 1 to 4094; 0 for untagged frames only, the default of a new NIC; 4095 for a trunk with all VLANs.", type: int}
      model: {description: The NIC model. A change waits until the guest stops., type: str, choices: [virtio, e1000]}
      mac: {description: "Its address, in quotes; without it one is drawn. It can't be changed.", type: str}
      mtu: {description: The largest packet. It can't be changed., type: int}
  cdrom: {description: "The image in its first drive, a file on all its hosts; or C(none).", type: str}
  clock: {description: What its hardware clock shows., type: str, choices: [utc, localtime]}
  screen: {description: "A screen, a keyboard and a mouse.", type: bool}
  secure_boot: {description: Boot only what is signed., type: bool}
  tpm: {description: A TPM 2.0. It can't be taken away., type: bool}
  on_panic: {description: What becomes of it when it has crashed., type: str, choices: [restart, stop, keep]}
  on_poweroff: {description: What happens when it powers itself off., type: str, choices: [stop, restart]}
  restart_delay: {description: Seconds that a mirror waits for a silent primary. 0 means the default of 10., type: int}
  stop_timeout: {description: "Shutdown timeout in seconds; 0: the host's default.", type: int}
  start_after: {description: Guests that are to be up before it starts., type: list, elements: str}
  unprotected_max: {description: "Its objective: seconds in a month for which it may be without protection; 0: none.", type: int}
  tags: {description: All its tags., type: list, elements: str}
  note: {description: A free-form note about the guest., type: str}
"""

EXAMPLES = r"""
- name: The health record runs, and is protected
  pollux.cluster.guest:
    name: ehr
    state: protected
    clone: debian-template
    memory: 16G
    cpus: 4
    disks: [{size: 40G}, {size: 500G}]
    networks: [{bridge: lan}]
"""

RETURN = r"""
guest: {description: "The guest as C(pollux guest status -o json) has it, without its kernel's command line.", returned: where it exists, type: dict}
waiting: {description: What it gets when it has stopped., returned: where it exists, type: dict}
"""

from ..module_utils import settings
from ..module_utils.api import Error, discreet
from ..module_utils.task import run


def runs(guest):
    return guest["desired"] == "running" and guest["mode"] != "stopped" and guest["state"] not in ("down", "lost")


def stands(guest):
    return guest["desired"] == "stopped" and guest["mode"] == "stopped"


def shown(values, state):
    return dict({key: value for key, value in values.items() if key != "cmdline"}, state=state)


def make(task, wanted):
    """Makes the guest, and returns it. In check mode there is none."""
    name, original = task.params["name"], task.params["clone"]
    if original:
        begun = task.operate(("guests", original, "clone"), {"as": name, "hosts": wanted.get("hosts")})
        if task.check_mode:
            return None
        task.api.finish(f"the copy of {original}", begun)
        return task.api.wait(f"the copy of {original}", lambda: task.api.guest(name))  # the asked member may learn of it later than its host
    request = dict(settings.creation(wanted), name=name)
    if not wanted.get("hosts"):
        hosts = request["spec"]["hosts"] = [m["name"] for m in task.api.get("status")["members"] if m["role"] == "host"]
        if len(hosts) != 2:
            raise Error(f"the cluster has {len(hosts)} hosts: name those for this guest in `hosts`")
    guest = task.operate(("guests",), request)
    return None if task.check_mode else guest


def run_operations(task, operations):
    """Runs operations. All are tried out first, so that a rejection leaves the guest as it was; but not those that need an earlier one carried out."""
    name = task.params["name"]
    for i, (route, request) in enumerate(operations):
        if i == 0 or operations[0][0] != "stop" and route not in ("start", "protect"):
            task.try_out(("guests", name, route), request)
    if task.check_mode:
        task.result["changed"] |= bool(operations)
        return
    for route, request in operations:
        task.operate(("guests", name, route), request)


def remove(task, guest):
    name = task.params["name"]
    if not task.differs(shown(settings.settings_of(guest), guest["state"]) if guest else {}, {}):
        return
    if task.params["force"] and not stands(guest):
        task.operate(("guests", name, "stop"), dict(force=True))
        if task.check_mode:
            return
    task.operate(("guests", name), dict(confirm=name), "DELETE")


def check_mode_of(name, state, mode):
    """Returns the state that a guest has once it is replicated in a mode. It fails if the task waits for the other one."""
    replicated = "mirrored" if mode == "mirror" else "protected"
    if state in ("protected", "mirrored") and state != replicated:
        raise Error(f"{name} is configured to be {replicated}, not {state}: the option `mode` changes that", "refused")
    return replicated


def work(task):
    name, state, wait = task.params["name"], task.params["state"], dict(wait_seconds=task.params["timeout"])
    wanted = settings.wanted_by(task.params)
    guest = was = task.api.guest(name)
    if state == "absent":
        remove(task, guest)
        return
    if not guest and "mode" not in wanted:
        original = task.params["clone"] and task.api.guest(task.params["clone"])
        if state == "mirrored" or state == "protected" and original and original["spec"].get("mode") == "mirror":
            wanted["mode"] = "mirror" if state == "mirrored" else "checkpoints"
    replicated = check_mode_of(name, state, wanted.get("mode") or guest and guest["spec"].get("mode"))  # before anything is made
    guest = guest or make(task, wanted)
    if not guest:
        task.differs({}, shown(wanted, state))
        return
    has = settings.settings_of(guest)
    after = settings.merged(has, wanted)
    for kind in ("disks", "networks"):
        if len(wanted.get(kind, has[kind])) < len(has[kind]):
            task.module.warn(f"{name} has {len(has[kind])} {kind}, more than the task lists. They stay: `pollux guest set` removes them")
    power = []
    if state == "stopped" and not stands(guest):
        power.append(("stop", dict(wait, force=task.params["force"])))
    if state in ("started", replicated) and not runs(guest):
        power.append(("start", {}))  # without a time of ours the daemon reports at once what a host lacks
    if state == replicated and (guest["state"] != replicated or after["mode"] != has["mode"]):
        power.append(("protect", wait))
    if state == "stopped" and power:  # the stop applies pending changes, which gives the hardware a new revision
        guest.get("revisions", {}).pop("hardware", None)
    changes = settings.operations(guest, has, after)
    task.differs(shown(has, guest["state"]) if was else {}, shown(after, state if power else guest["state"]))
    run_operations(task, power + changes if state == "stopped" else changes + power)
    if state == "mirrored" and power and not task.check_mode:  # a guest that was protected drops its memory a moment later
        task.api.wait(f"{name} to be mirrored", lambda: task.api.guest(name)["state"] == "mirrored")
    if (power or changes) and not task.check_mode:
        guest = task.api.get("guests", name)
    task.result.update(guest=discreet(guest), waiting=guest["assignment"].get("waiting", {}))
    if task.result["waiting"]:
        task.module.warn(f"{name} has not got all its changes yet: `pollux guest show {name}` says what they wait for")


def main():
    text, number, switch, names = dict(type="str"), dict(type="int"), dict(type="bool"), dict(type="list", elements="str")
    run(work, dict(
        name=dict(text, required=True), state=dict(text, choices=["present", "started", "protected", "mirrored", "stopped", "absent"], default="present"),
        force=dict(switch, default=False), clone=text, hosts=names,
        firmware=dict(text, choices=["uefi", "bios"]), kernel=text, initrd=text, cmdline=dict(text, no_log=True),
        memory=text, cpus=number, cpu=text, os=dict(text, choices=["linux", "windows"]),
        disks=dict(type="list", elements="dict", options=dict(size=dict(text, required=True), bus=dict(text, choices=["virtio", "sata", "nvme"]), serial=text, storage=text)),
        networks=dict(type="list", elements="dict", options=dict(bridge=dict(text, required=True), vlan=number, model=dict(text, choices=["virtio", "e1000"]), mac=text, mtu=number)),
        cdrom=text, clock=dict(text, choices=["utc", "localtime"]), screen=switch, secure_boot=switch, tpm=switch,
        on_panic=dict(text, choices=["restart", "stop", "keep"]), stop_timeout=number, start_after=names, unprotected_max=number, tags=names, note=text,
        on_poweroff=dict(text, choices=["stop", "restart"]), restart_delay=number,
        mode=dict(text, choices=["checkpoints", "lockstep", "always-lockstep", "mirror"]),
    ))


if __name__ == "__main__":
    main()
