#!/usr/bin/env python3
"""Verifies an archive of `pollux events export`, with Python's standard library and nothing of Pollux.
Exit code 0: proven. 1: not proven. The formats are RFC 8032, RFC 9162 and c2sp.org/tlog-cosignature."""
import argparse, base64, hashlib, json, os, pathlib, re, signal, sys, time

def need(fact, otherwise):
    if not fact:
        raise ValueError(otherwise)

def sha(data):
    return hashlib.sha256(data).digest()

# Ed25519. A point is (X, Y, Z) with x = X/Z and y = Y/Z on -x*x + y*y = 1 + D*x*x*y*y.
FIELD, ORDER = 2**255 - 19, 2**252 + 0x14DEF9DEA2F79CD65812631A5CF5D3ED
D = -121665 * pow(121666, -1, FIELD) % FIELD

def plus(p, q):
    z, xx, yy = p[2] * q[2] % FIELD, p[0] * q[0] % FIELD, p[1] * q[1] % FIELD
    twist = D * xx * yy % FIELD
    less, more = z * z - twist, z * z + twist
    return z * less * (p[0] * q[1] + p[1] * q[0]) % FIELD, z * more * (yy + xx) % FIELD, less * more % FIELD

def lift(number):
    y, odd = number % 2**255, number >> 255
    square = (y * y - 1) * pow(D * y * y + 1, -1, FIELD) % FIELD
    root = pow(square, (FIELD + 3) // 8, FIELD)
    roots = [x % FIELD for r in (root, root * pow(2, FIELD // 4, FIELD)) for x in (r, -r)]
    roots = [x for x in roots if x * x % FIELD == square and x % 2 == odd and y < FIELD]
    need(roots, "a key is no point of the curve")
    return roots[0], y, 1

def ed25519(public, message, signature):
    s, a = int.from_bytes(signature[32:], "little"), lift(int.from_bytes(public, "little"))
    k = int.from_bytes(hashlib.sha512(signature[:32] + public + message).digest(), "little") % ORDER
    base, minus_a, r = lift(4 * pow(5, -1, FIELD) % FIELD), (-a[0], a[1], 1), (0, 1, 1)
    for bit in range(255, -1, -1):  # r = s*base - k*a
        r = plus(r, r)
        r = plus(r, base) if s >> bit & 1 else r
        r = plus(r, minus_a) if k >> bit & 1 else r
    x, y = (c * pow(r[2], -1, FIELD) % FIELD for c in r[:2])
    return len(signature) == 64 and s < ORDER and (y | x % 2 << 255).to_bytes(32, "little") == signature[:32]

# Signed notes. A key is (name, type, 32 bytes): type 1 is a member's, type 4 that of a witness outside.
def key_id(key, kind):
    return sha(key[0].encode() + bytes([10, kind]) + key[2])[:4]

def parse_key(text):
    name, number, data = text.split("+", 2)
    data = base64.b64decode(data, validate=True)
    key = name, data[0], data[1:]
    need(len(data) == 33 and key[1] in (1, 4) and key_id(key, key[1]).hex() == number, f"the key of {name} is mistyped")
    return key

def parse_keys(text):
    return {parse_key(line) for line in map(str.strip, text.splitlines()) if line and line[0] != "#"}

def open_note(note, keys):
    """Checks all signatures. Returns the text, the key of the first one, and the times of the cosigners."""
    text, _, lines = note.rpartition(b"\n\n")
    text, signers = text + b"\n", []
    for line in lines.splitlines(True):
        kind, parts = 4 if signers else 1, re.fullmatch(r"\u2014 (\S+) (\S+)\n", line.decode())
        raw = base64.b64decode(parts[2]) if parts else b""
        key = next((k for k in keys if parts and k[0] == parts[1] and k[1] <= kind and key_id(k, kind) == raw[:4]), None)
        at = int.from_bytes(raw[4:-64], "big")
        message = b"cosignature/v1\ntime %d\n%s" % (at, text) if signers else text
        need(key and base64.b64encode(raw).decode() == parts[2] and len(raw) == (76 if signers else 68), "a signature is damaged, or its key")
        need(ed25519(key[2], message, raw[-64:]) and not (signers and key[0] == signers[0][0][0]), f"a signature of {key[0]} is forged")
        signers.append((key, at))
    need(signers, "a signature is missing")
    return text, signers[0][0], dict(signers[1:])

def numbered_lines(path):
    with open(path, "rb") as f:
        for count, line in enumerate(f, 1):
            if count % 250000 == 0:
                print(f"reading {path!a}: {100 * f.tell() // os.path.getsize(path)}%", file=sys.stderr)
            yield count, line

def roots(path, sizes):
    """Returns the number of records in a file, and for each of the sizes the root of the tree of so many."""
    found, peaks, count = {0: sha(b"")}, [], 0
    for count, line in numbered_lines(path):
        need(line.endswith(b"\n"), f"the last record of {path} has no end")
        peaks.append(sha(b"\0" + line[:-1]))
        for _ in range((count & -count).bit_length() - 1):
            peaks[-2:] = [sha(b"\1" + peaks[-2] + peaks[-1])]
        for peak in peaks[::-1] if count in sizes else []:
            found[count] = sha(b"\1" + peak + found[count]) if count in found else peak
    return count, {size: base64.b64encode(root).decode() for size, root in found.items()}

def read(*path):
    return pathlib.Path(*path).read_bytes()

def read_text(*path):
    return read(*path).decode("utf-16" if read(*path)[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", "replace")

POINT = r"(pollux/[0-9a-z]+/[0-9a-z-]+/[0-9a-f]{8}/(?:events|reports)/[1-9][0-9]*)\s+([0-9]+)\s+([0-9A-Za-z+/]{43}=)"

class Log:
    def __init__(self, archive, name, keys):
        self.name, self.path, self.events, self.flaw = name, os.path.join(archive, name, "records.jsonl"), [], 0
        self.notes = re.split(rb"(?m)^(?=pollux/)", read(archive, name, "checkpoints"))
        heads = [re.match(POINT + "\n\n", note.decode()) for note in self.notes[1:]]
        need(not self.notes.pop(0) and heads and all(h and h[1] == heads[0][1] for h in heads), f"the heads of {name} were changed")
        self.origin, self.sizes, self.end = heads[0][1], [int(h[2]) for h in heads], heads[-1].groups()
        _, cluster, self.member, number, self.kind, self.number = self.origin.split("/")
        self.size, found = roots(self.path, set(self.sizes))
        need(self.size == self.sizes[-1] and self.sizes == sorted(self.sizes), f"{name} has {self.size} records, and {self.sizes[-1]} were signed")
        need(all(found.get(int(h[2])) == h[3] for h in heads), f"a record of {name} is not what was signed")
        self.key, last = open_note(self.notes[-1], keys)[1], None
        owned = self.key[0] == f"pollux/{cluster}/{self.member}" and key_id(self.key, 1).hex() == number
        need(owned and name == ".".join(self.origin.split("/")[2:]), f"{name} is not signed by its owner")
        for count, line in numbered_lines(self.path) if self.kind == "events" else []:
            parts = re.fullmatch(rb'(\{"seq":(\d+),.*,"prev":"(\w*)"),"hash":"(\w*)"\}\n', line)
            whole = parts and sha(parts[1]).hex().encode() == parts[4]
            if not self.flaw and not (whole and (not last or (int(parts[2]) - 1, parts[3]) == (int(last[2]), last[4]))):
                self.flaw = count
            if whole and re.search(rb'"kind":"log-(seal|used)"', line) and ((e := json.loads(line)).get("detail") or {}).get("what") != "read":
                self.events.append(dict(e.get("detail") or {}, kind=e["kind"], time=e["time"]))
            last = parts

    def cosigned(self, order, keys, trusted):
        """Returns the size and the time of the first head in that order that a trusted key has cosigned."""
        for size, note in list(zip(self.sizes, self.notes))[::order]:
            if times := [at for key, at in open_note(note, keys)[2].items() if key in trusted]:
                return size, time.strftime("%Y-%m-%d %H:%M:%SZ", time.gmtime(min(times)))
        return 0, "never"

def verify(archive, given=None, words=None, heads=()):
    """Returns the lines of the report."""
    keys = parse_keys(read_text(archive, "keys"))
    text, packer, others = open_note(read(archive, "manifest"), keys)
    version, this, *files = text.decode().splitlines()
    need(version == "pollux archive 1" and not others, "the archive is of a later version")
    for line in files:
        digest = hashlib.sha256()
        for _, piece in numbered_lines(os.path.join(archive, "./" + line[66:])) if "../seal" not in line else []:
            digest.update(piece)
        need("../seal" not in line and digest.hexdigest() == line[:64], f"{line[66:]} was changed after the archive was made")
    logs = [Log(archive, line[66:-14], keys) for line in files if line.endswith("/records.jsonl")]
    trusted, before = set(given or keys), 0
    for key in given or []:
        need(key[1] == 4 or any(log.key == key and log.kind == "events" for log in logs), f"it has no event log that is signed with your key of {key[0]}")
    while before < (before := len(trusted)):  # one member alone could invent its own cosigners
        named = {(e.get("key"), log.key[0]) for log in logs if log.key in trusted for e in log.events if (e["kind"], e.get("what")) == ("log-seal", "key")}
        trusted |= {parse_key(text) for text, by in named for same, other in named if same == text and other != by}
    need(packer in trusted, f"it was packed by {packer[0]} with a key that is not one of yours, and that no two members have named")
    confirms = [(log.member, e) for log in logs if log.key in trusted for e in log.events if (e["kind"], e.get("what"), e.get("archive")) == ("log-used", "archive", this)]
    members = sorted({member for member, _ in confirms})
    need(len(members) > 1, "no second member has confirmed it, so it relies on one member alone")
    for member, e in confirms:
        need(e["for"] == (words or confirms[0][1]["for"]), f"{member} has confirmed it for another purpose: {e['for']}")
    claims = [(member, point) for member, e in confirms for point in re.findall(POINT, " ".join(e["heads"]))] + [("", point) for point in heads]
    by_origin, out, notes = {log.origin: log for log in logs}, [], []
    found = {log.origin: roots(log.path, {int(p[1]) for _, p in claims if p[0] == log.origin})[1] for log in logs}
    for member, (origin, size, root) in claims:
        if found.get(origin, {}).get(int(size)) != root:  # an owner who has signed two versions has had to give the log up
            log, (stem, _, number) = by_origin.get(origin), origin.rpartition("/")
            held = log and any(m not in ("", log.member) and p == log.end for m, p in claims)
            need(member and held and f"{stem}/{int(number) + 1}" in by_origin, f"{member or 'a head of yours'} has {size} records of {origin}, and the archive has fewer or others")
            notes.append(f"{member} holds other records of {log.name} than this archive has: ask for an archive from there, too")
    for log in logs:
        if log.key not in trusted:
            notes.append(f"{log.name} is not proven: its key is not one of yours, and no two members have named it")
            continue
        (_, since), (size, until) = log.cosigned(1, keys, trusted), log.cosigned(-1, keys, trusted)
        out.append(f"{log.name}: {log.size} records, {size} cosigned; first at {since}, last at {until}")
        notes += [note for fact, note in [
            (log.number != "1", f"{log.member} has restarted its {log.kind} log, as {log.name}: its files were no longer what it had signed"),
            (size < log.size, f"no other member has cosigned the last {log.size - size} records of {log.name}"),
            (log.flaw, f"line {log.flaw} of {log.name} was changed, or does not continue the one before, and was sealed like that"),
            (log.member not in members, f"{log.member} has not confirmed this archive: it was unreachable, or was removed. Its newest records may be missing"),
        ] if fact]
        notes += [f"{log.member} has recorded at {e['time'][:19]}Z about {e.get('name') or e.get('member')}: {e['what']}: {e.get('reason')}"
                  for e in log.events if e["kind"] == "log-seal" and e.get("what") in ("rewritten", "withheld", "accepted")]
    there = {os.path.relpath(os.path.join(d, f), archive).replace(os.sep, "/") for d, _, names in os.walk(archive) for f in names}
    notes += [f"the file {name} is no part of the archive" for name in sorted(there - {"manifest"} - {line[66:] for line in files})]
    verdict = "PROVEN" if given else "WHOLE IN ITSELF, but checked with its own keys only (give yours by --keys)"
    return out + ["NOTE: " + note for note in dict.fromkeys(notes)] + [f"{verdict}: made for \"{confirms[0][1]['for']}\", confirmed by {', '.join(members)}"]

def main():
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("archive")
    options.add_argument("--keys", help="a file with the members' keys that you have noted, one in a line")
    options.add_argument("--for", dest="words", help="the words that you have asked the archive to be made for")
    options.add_argument("--heads", help="a file with heads that have left the cluster earlier: mails, syslog lines, checkpoints")
    o = options.parse_args()
    try:
        given, heads = o.keys and parse_keys(read_text(o.keys)), o.heads and re.findall(POINT, read_text(o.heads))
        need((given or not o.keys) and (heads or not o.heads), "there is nothing in your file of keys or heads")
        lines, code = verify(o.archive, given, o.words, heads or ()), 0
    except (OSError, ValueError, LookupError, TypeError, OverflowError) as e:
        lines, code = [f"NOT PROVEN: {e}"], 1
    print("\n".join("".join(c if c.isprintable() else ascii(c)[1:-1] for c in line) for line in lines))
    return code

if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # Ctrl-C ends it without a traceback
    sys.exit(main())
