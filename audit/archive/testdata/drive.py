"""Runs verify.py on many archives in one process, which checks each signature once.

    drive.py each KEYS WORDS DIR…     one line for each directory: all that verify.py prints of it
    drive.py bytes KEYS WORDS DIR     changes each byte of each file but the script itself, and prints those that pass
"""
import contextlib, functools, io, os, sys

sys.dont_write_bytecode = True
sys.path.insert(0, ".")
import verify

verify.ed25519 = functools.cache(verify.ed25519)
how, keys, words, *dirs = sys.argv[1:]
if how == "each":
    for d in dirs:
        sys.argv = ["verify.py", d, "--keys", keys, "--for", words] + (["--heads", d + ".heads"] if os.path.exists(d + ".heads") else [])
        with contextlib.redirect_stdout(io.StringIO()) as out:
            code = verify.main()
        print(code, out.getvalue().replace("\n", " | "))
    sys.exit()

given, tried = verify.parse_keys(verify.read_text(keys)), 0
for path in [os.path.join(d, name) for d, _, names in os.walk(dirs[0]) for name in names if name != "verify.py"]:
    with open(path, "r+b", buffering=0) as f:
        for i, byte in enumerate(f.read()):
            os.pwrite(f.fileno(), bytes([byte ^ 1]), i)
            with contextlib.suppress(ValueError, OSError, LookupError):
                tried += 1
                verify.verify(dirs[0], given, words)
                print("missed", path, i)
            os.pwrite(f.fileno(), bytes([byte]), i)
verify.verify(dirs[0], given, words)
print("tried", tried)
