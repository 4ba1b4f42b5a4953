package nbdexport

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/storage/encryption"
)

func encryptedPoint(t *testing.T) (exports.Source, []byte) {
	chain, file, disk := backupstoretest.New(t), t.TempDir()+"/disk", make([]byte, 2<<20+512)
	s := exports.Source{KeysDir: chain.KeysDir}
	for _, changed := range [][]byte{disk[:1<<20], disk[2<<20:]} {
		rand.Read(changed)
		backupstoretest.Check(os.WriteFile(file, disk, 0o600))
		s.Point = chain.Add(t, file)
	}
	return s, disk
}

func TestPointsThatAreNotOpened(t *testing.T) {
	s, _ := encryptedPoint(t)
	replaced, forbidden, locked := s, s, s
	replaced.Point.Number, forbidden.Targets.Closed, locked.KeysDir = 1, []string{s.Point.Directory}, t.TempDir()
	for name, s := range map[string]exports.Source{"replaced": replaced, "forbidden": forbidden, "locked": locked} {
		if _, err := OpenPoint(s); err == nil || (encryption.Missing(err) != "") != (name == "locked") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestExportOfAPoint(t *testing.T) {
	b := newBench(t)
	s, disk := encryptedPoint(t)
	read := func(p *Point) ([]byte, error) {
		defer p.Close()
		var out bytes.Buffer
		e := backupstoretest.Must(Prepare(Options{Guest: "ehr", Dir: b.dir, Stdout: &out, Program: []string{"sh", "-c", `exec nbdcopy "nbd+unix:///?socket=$POLLUX_EXPORT/disk0.nbd" -`}}))
		defer e.Close()
		err := e.Serve(t.Context(), p.Snapshot(context.WithCancelCause(t.Context())), func([]Served) {})
		return out.Bytes(), err
	}
	if got, err := read(backupstoretest.Must(OpenPoint(s))); err != nil || !bytes.Equal(got, disk) {
		t.Fatalf("the export differs: %v", err)
	}
	backupstoretest.Chain{Dir: s.Point.Directory, Keys: encryption.ReadDir(s.KeysDir)}.DamageAt(t, 0)
	if _, err := read(backupstoretest.Must(OpenPoint(s))); !errors.Is(err, backupstore.ErrDamaged) {
		t.Errorf("a damaged point: %v", err)
	}
	clear(disk[:backupstore.ClusterBytes])
	p := backupstoretest.Must(OpenPoint(s))
	lost := p.Salvage()
	if got, err := read(p); err != nil || !bytes.Equal(got, disk) || len(lost()) != 1 {
		t.Errorf("a salvage loses %v: %v", lost(), err)
	}
}
