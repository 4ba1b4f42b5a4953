package process

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/zap/zaptest"

	"github.com/pollux-ha/pollux/cluster/base/hostfile"
	"github.com/pollux-ha/pollux/cluster/link"
)

func TestFilesOfABackup(t *testing.T) { synctest.Test(t, filesOfABackup) }

func filesOfABackup(t *testing.T) {
	dir := t.TempDir()
	p := &Process{
		path: filepath.Join(t.TempDir(), "g"+configSuffix), log: zaptest.NewLogger(t), events: func(any) {},
		poke: make(chan struct{}, 1), exited: make(chan struct{}), hello: &link.Hello{},
	}
	names := []string{"g-disk0.raw", "", "g-vars.raw"}
	made := func() (all []string) {
		list, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range list {
			all = append(all, f.Name())
		}
		return all
	}
	order := func() error {
		_, err := p.Backup(dir, names, hostfile.Targets{})
		return err
	}
	if err := order(); !errors.Is(err, ErrNoBackup) {
		t.Errorf("a process of an earlier version: %v", err)
	}
	p.hello.Follows = []string{link.OrderBackup}
	if err := order(); err != nil {
		t.Fatal(err)
	}
	for _, m := range p.orders {
		if m.File == nil || m.Order.Files != 2 || m.Order.Path != dir || filepath.Base(m.File.Name()) != names[m.Order.Disk] {
			t.Errorf("order %+v with %v", m.Order, m.File)
		}
		defer m.File.Close()
	}
	if err := order(); err == nil {
		t.Error("two backups at once")
	}
	if b := p.backedUp(&link.Backup{Path: dir, Done: true, Error: "the one before", Turn: 0}); b.Done {
		t.Errorf("people are told of %+v while the next one is begun", b)
	}
	p.backedUp(&link.Backup{Path: dir, Turn: 1})
	if got := made(); len(got) != 2 {
		t.Errorf("files %v", got)
	}
	p.backedUp(&link.Backup{Path: dir, Done: true, Error: "no room", Turn: 1})
	synctest.Wait()
	if got := made(); len(got) != 0 {
		t.Errorf("after a backup that failed there are %v", got)
	}

	// A file that is there already is nobody's to overwrite, and those beside it are removed again.
	if err := os.WriteFile(filepath.Join(dir, names[2]), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := order(); !errors.Is(err, os.ErrExist) {
		t.Errorf("%v, want that it exists", err)
	}
	if got := strings.Join(made(), " "); got != names[2] {
		t.Errorf("files %v", got)
	}
	if err := os.Remove(filepath.Join(dir, names[2])); err != nil {
		t.Fatal(err)
	}
	if err := order(); err != nil {
		t.Errorf("after one that could not begin: %v", err)
	}
	p.dropOrders(p.orders[2:]) // the process does not read
	synctest.Wait()
	if got := made(); len(got) != 0 {
		t.Errorf("after one that the process has not heard of there are %v", got)
	}
	if err := order(); err != nil {
		t.Errorf("after one that it has not heard of: %v", err)
	}

	// The process ends in the midst of it. Files that look like disks, and hold a part of them, must not be left.
	p.ended(1)
	if got := made(); len(got) != 0 {
		t.Errorf("after the process's end there are %v", got)
	}
	if err := order(); !errors.Is(err, errEnded) || len(made()) != 0 {
		t.Errorf("a backup by a process that has ended: %v, and there are %v", err, made())
	}
}
