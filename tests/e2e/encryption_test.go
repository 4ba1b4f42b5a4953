package e2e

import (
	"bytes"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/storage/encryption"
)

// Real processes write an encrypted backup, snapshot and suspension, and continue from them.
func TestEncryption(t *testing.T) {
	if !session(t) {
		return
	}
	s := &sleeper{t: t, stage: newStage(t)}
	g := s.protected()
	s.name, s.conn = g.Name, connect(t, s.stage)
	pollux := func(args ...string) {
		t.Helper()
		if out, err := s.stage.Node(g.Primary).Command(t.Context(), "", args...); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	dir, err := os.MkdirTemp("/var/tmp", "pollux-encryption") // where hosts let people write
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	const patient = "mustermann"
	encrypted := func(path string, want bool) {
		t.Helper()
		if b, err := os.ReadFile(path); err != nil || encryption.IsEncrypted(bytes.NewReader(b)) != want || bytes.Contains(b, []byte(patient)) == want {
			t.Errorf("%s: want encrypted %v: %v", path, want, err)
		}
	}
	key, image := dir+"/recovery.key", dir+"/"+s.name+"-disk0.2.index.age"
	pollux("encryption", "new-key", key)
	pollux("encryption", "enable", "--key-file", key, "--yes")
	s.must("full backup", "backup", "--to", dir)
	kept, goesOn, n := s.keep(patient)
	encrypted(s.keptMemory(n), true)
	s.learn(patient)
	s.must("that differ", "backup", "--to", dir)
	encrypted(image, true)
	pollux("disk", "check", dir, "--key-file", key)
	pollux("disk", "import", image, dir+"/disk.raw", "--key-file", key)
	encrypted(dir+"/disk.raw", false)

	s.must("suspended, term", "suspend")
	encrypted(s.images(g.Primary)[0], true)
	encrypted(s.images(g.Replica)[0], true)
	pollux("encryption", "new-key", key+"2")
	pollux("encryption", "rotate", "--key-file", key+"2", "--yes")
	s.must("", "resume", "--host", g.Replica)
	s.knows(patient)

	s.learn("wrong")
	s.must("", "stop", "--force", "--yes")
	s.snapshot(true, "", "revert", patient, "--yes", "--start")
	kept.knows(patient)
	goesOn()
}
