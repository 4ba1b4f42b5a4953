"""Translates between a guest as a playbook has it and as the API does, and finds the operations that lead from one to the other. No I/O."""

import itertools
import re
import secrets

from .api import Error

UNITS = "KMGT"
# What a guest keeps for life, also of its disks and NICs.
FIXED = ("kernel", "initrd", "cmdline", "firmware")
TRUNK = 4095  # the VLAN by which a request asks for all frames
FIXED_OF = dict(disks=("serial", "storage"), networks=("mac", "mtu"))
NEW = dict(
    hosts=[], kernel="", initrd="", cmdline="", firmware="", memory="256M", cpus=1, cpu="pair", os="linux", disks=[], networks=[], cdrom=None,
    clock="utc", screen=False, secure_boot=False, tpm=False, on_panic="restart", on_poweroff="stop", restart_delay=0, stop_timeout=0, start_after=[], unprotected_max=0,
    tags=[], note="", mode="checkpoints",
)


def to_bytes(size):
    found = re.fullmatch(r"(\d{1,19}) ?(?:([KMGT])(?:i?B)?|B)", size.strip(), re.IGNORECASE | re.ASCII)
    if not found or int(found[1]) == 0:  # a bare number is one of MiB or GiB elsewhere
        raise Error(f"{size!r} is no size: give one with its unit, like 512M or 40G")
    return int(found[1]) << (10 + 10 * UNITS.index(found[2].upper()) if found[2] else 0)


def to_size(n):
    unit = "B"
    for larger in UNITS:
        if n % 1024:
            break
        n, unit = n // 1024, larger
    return f"{n}{unit}"


def to_mac(text):
    if not re.fullmatch(r"([0-9a-f]{2}[:-]){5}[0-9a-f]{2}", text.lower()):
        raise Error(f'mac {text}: give one like "02:00:00:12:34:56", in quotes: YAML takes some for numbers')
    return text.lower().replace("-", ":")


def given(options):
    return {key: value for key, value in options.items() if value is not None}


def wanted_by(params):
    """Returns the settings that a task names, each in the one form in which it is compared."""
    wanted = given({key: params[key] for key in NEW})
    if "memory" in wanted:
        wanted["memory"] = to_size(to_bytes(wanted["memory"]))
    for key in wanted.keys() & {"start_after", "tags"}:
        wanted[key] = sorted(set(wanted[key]))
    if "note" in wanted:
        wanted["note"] = wanted["note"].lstrip("\ufeff").replace("\r\n", "\n").strip()
    if "disks" in wanted:
        wanted["disks"] = [dict(given(d), size=to_size(to_bytes(d["size"]))) for d in wanted["disks"]]
    if "networks" in wanted:
        wanted["networks"] = [given(dict(n, mac=n["mac"] and to_mac(n["mac"]))) for n in wanted["networks"]]
    return wanted


def settings_of(guest):
    """Returns what a guest has once it has got what waits for its stop. So nothing is requested twice."""
    spec, waits = guest["spec"], guest["assignment"].get("waiting", {})

    def devices(key, kind):
        have = spec.get(key, [])
        return [dict(d) for d in have[:len(have) - len(waits.get("remove_" + kind, []))] + waits.get("add_" + kind, [])]

    disks = devices("disks", "disks")
    for disk, bus in zip(disks, waits.get("disk_buses", [])):
        disk["bus"] = bus or disk.get("bus")
    cards = devices("nets", "cards")
    for change in waits.get("nics", []):
        cards[change["card"]].update(change)
    cards = [card for number, card in enumerate(cards) if number not in waits.get("drop_cards", [])]
    cpu, drive, will = spec.get("cpu", {}), spec.get("cdrom", {}), dict(spec, **waits)
    return dict(
        {key: spec.get(key, "") for key in FIXED},
        hosts=[] if "pool" in guest else spec["hosts"],  # those that the cluster has chosen may change any time: who names some fixes them
        memory=to_size(will["memory_bytes"]), cpus=will["cpus"],
        cpu=cpu.get("policy") or "pair", os="windows" if cpu.get("hyperv") else "linux",
        disks=[dict(size=to_size(d["size_bytes"]), bus=d.get("bus") or "virtio", serial=d.get("serial", ""), storage=d.get("storage") or "default") for d in disks],
        networks=[dict(bridge=n["bridge"], vlan=n.get("vlan", 0 if n.get("untagged") else TRUNK), mac=n["mac"].lower(), mtu=n.get("mtu", 1500), model=n.get("model") or "virtio") for n in cards],
        cdrom=drive.get("medium", "none") if drive.get("drive") else None,
        clock=will.get("clock") or "utc", screen=will.get("screen", False),
        secure_boot=will.get("trust", {}).get("secure_boot", False), tpm=will.get("trust", {}).get("tpm", False),
        on_panic=spec.get("on_panic") or "restart", stop_timeout=spec.get("stop_ms", 0) // 1000, start_after=sorted(spec.get("start_after", [])),
        mode=spec.get("mode") or "checkpoints", on_poweroff=spec.get("on_poweroff") or "stop", restart_delay=spec.get("restart_delay_ms", 0) // 1000,
        unprotected_max=guest.get("objective", {}).get("unprotected_max_seconds", 0), tags=guest.get("tags", []), note=guest.get("note", ""),
    )


def merged(has, wanted):
    """Returns the settings afterwards. What a task does not name stays, also disks and NICs behind those that it lists."""
    after = dict(has, **wanted)
    for key in FIXED:
        if after[key] != has[key]:
            raise Error(f"{key} differs from the guest's, and is chosen when a guest is made: leave it out, or make a new guest", "refused")
    for kind, fixed in FIXED_OF.items():
        old, new = has[kind], after[kind]
        after[kind] = [dict(o, **n) for o, n in zip(old, new)] + old[len(new):] + new[len(old):]
        for i, (o, n) in enumerate(zip(old, after[kind])):
            for key in fixed:
                if o[key] != n[key]:
                    raise Error(f"{kind}[{i}].{key} is {o[key]!r}, and is chosen when the device is added: it can't become {n[key]!r}", "refused")
    if has["cdrom"] is None and after["cdrom"] == "none":  # no drive is needed for no medium
        after["cdrom"] = None
    return after


def disk_spec(disk):
    storage = None if disk.get("storage") == "default" else disk.get("storage")
    return given(dict(size_bytes=to_bytes(disk["size"]), storage=storage, serial=disk.get("serial"), bus=None if disk.get("bus") == "virtio" else disk.get("bus")))


def nic_spec(nic):
    mac = nic.get("mac") or "02:" + ":".join(f"{b:02x}" for b in secrets.token_bytes(5))
    return given(dict(bridge=nic["bridge"], vlan=nic.get("vlan") or None, mac=mac, mtu=nic.get("mtu"), model=None if nic.get("model") == "virtio" else nic.get("model")))


def medium(settings):
    return "" if settings["cdrom"] == "none" else settings["cdrom"]


def creation(wanted):
    """Returns the request for a new guest, but for its name. What is not named is as `pollux guest create` has it."""
    windows = wanted.get("os") == "windows"
    s = {**NEW, "clock": "localtime" if windows else "", "screen": windows and bool(wanted.get("firmware")), **wanted}
    if not s["kernel"] and not s["firmware"]:
        raise Error("there is no such guest yet: to make it, give `firmware: uefi`, a kernel, or a guest to clone")
    spec = dict(
        {key: s[key] for key in FIXED + ("hosts", "cpus", "clock", "screen", "on_panic", "start_after")},
        memory_bytes=to_bytes(s["memory"]), cpu=dict(policy=s["cpu"], hyperv=windows), stop_ms=s["stop_timeout"] * 1000,
        disks=[disk_spec(d) for d in s["disks"]], nets=[nic_spec(n) for n in s["networks"]], trust=dict(secure_boot=s["secure_boot"], tpm=s["tpm"]),
    )
    if s["on_poweroff"] != "stop":  # older members reject the key
        spec["on_poweroff"] = s["on_poweroff"]
    if s["mode"] != "checkpoints":  # likewise
        spec["mode"] = s["mode"]
    if s["restart_delay"]:  # likewise
        spec["restart_delay_ms"] = s["restart_delay"] * 1000
    if s["cdrom"] is not None:
        spec["cdrom"] = dict(drive=True, medium=medium(s), bus="sata" if windows else "")
    return dict(spec=spec, unprotected_max_seconds=s["unprotected_max"])


def hardware(guest, has, after):
    h = {key: after[key] for key in ("cpus", "clock", "screen") if after[key] != has[key]}
    if after["memory"] != has["memory"]:
        h["memory_bytes"] = to_bytes(after["memory"])
    if any(after[key] != has[key] for key in ("secure_boot", "tpm")):
        trust = guest["assignment"].get("waiting", {}).get("trust", guest["spec"].get("trust", {}))
        h["trust"] = dict(trust, secure_boot=after["secure_boot"], tpm=after["tpm"])
    dropped = guest["assignment"].get("waiting", {}).get("drop_cards", [])  # all NICs keep their numbers until the guest stops
    numbers = (i for i in itertools.count() if i not in dropped)
    disks, cards = list(zip(has["disks"], after["disks"])), list(zip(numbers, has["networks"], after["networks"]))
    lists = dict(
        disk_bytes=[to_bytes(n["size"]) if n["size"] != o["size"] else 0 for o, n in disks],
        disk_buses=[n["bus"] if n["bus"] != o["bus"] else "" for o, n in disks],
        cards=[dict(card=i, **changed) for i, o, n in cards if (changed := {k: n[k] for k in ("bridge", "vlan") if n[k] != o[k]})],
        nics=[dict(card=i, model=n["model"]) for i, o, n in cards if n["model"] != o["model"]],
        add_disks=[disk_spec(d) for d in after["disks"][len(disks):]],
        add_cards=[nic_spec(n) for n in after["networks"][len(cards):]],
    )
    for key, values in lists.items():
        while values and not values[-1]:  # a disk that is still to come has no number yet
            values.pop()
        if values:
            h[key] = values
    return h


def operations(guest, has, after):
    """Returns the last path segment of each route that has to be called, with its request."""
    requests = [
        (("hosts",), "hosts", dict(hosts=after["hosts"])),
        (("cpu", "os"), "cpu", dict(policy=after["cpu"], hyperv=after["os"] == "windows")),
        (("cdrom",), "cdrom", dict(medium=medium(after))),
        (("mode",), "mode", dict(mode=after["mode"])),
        (("on_panic",), "on-panic", dict(on_panic=after["on_panic"])),
        (("on_poweroff",), "on-poweroff", dict(on_poweroff=after["on_poweroff"])),
        (("restart_delay",), "restart-delay", dict(restart_delay_ms=after["restart_delay"] * 1000)),
        (("stop_timeout",), "stop-timeout", dict(stop_ms=after["stop_timeout"] * 1000)),
        (("start_after",), "start-after", dict(start_after=after["start_after"])),
        (("unprotected_max",), "objective", dict(guest.get("objective", {}), unprotected_max_seconds=after["unprotected_max"])),
        (("tags", "note"), "labels", dict(tags=after["tags"], note=after["note"])),
    ]
    needed = [(route, request) for keys, route, request in requests if any(after[key] != has[key] for key in keys)]
    machine = hardware(guest, has, after)
    return [(route, based_on(guest, route, request)) for route, request in (needed + [("hardware", machine)] if machine else needed)]


def based_on(guest, route, request):
    """Returns a request that fails if its settings have changed since the guest was read."""
    return dict(request, **given(dict(revision=(guest or {}).get("revisions", {}).get(route))))
