package process

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

func TestFileOfADump(t *testing.T) {
	synctest.Test(t, fileOfADump)
}

func fileOfADump(t *testing.T) {
	path := filepath.Join(t.TempDir(), "dump")
	p := &Process{log: zaptest.NewLogger(t), wakeup: make(chan struct{}, 1), hello: &ipc.Hello{AcceptsFiles: true}}
	command := ipc.Command{Kind: ipc.CommandDump, Path: path}
	var targets hostfile.Targets
	if err := p.Dump(command, targets); err != nil {
		t.Fatal(err)
	}
	if len(p.commands) != 1 || p.commands[0].File == nil || p.commands[0].Command.Path != path {
		t.Fatalf("commands: %+v", p.commands)
	}
	defer p.commands[0].File.Close()
	if err := p.Dump(command, targets); err == nil {
		t.Error("two dumps at once")
	}
	p.updateDump(&ipc.Dump{Path: path})
	p.updateDump(&ipc.Dump{Path: "/elsewhere", Done: true, Error: "failed"})
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	p.updateDump(&ipc.Dump{Path: path, Done: true, Error: "failed"})
	synctest.Wait()
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file of a dump that failed is there: %v", err)
	}
	if err := p.Dump(command, targets); err != nil {
		t.Fatal(err)
	}
	defer p.commands[1].File.Close()
	p.updateDump(&ipc.Dump{Path: path, Done: true, Bytes: 7})
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
	// An existing file is never overwritten.
	if err := p.Dump(command, targets); !errors.Is(err, os.ErrExist) {
		t.Errorf("%v, want that it exists", err)
	}
	// A name that leads elsewhere by now is not followed.
	moved := command
	moved.Path = filepath.Join(filepath.Dir(path), "moved", "dump")
	if err := errors.Join(os.Mkdir(filepath.Dir(moved.Path), 0o700), p.Dump(moved, targets)); err != nil {
		t.Fatal(err)
	}
	defer p.commands[2].File.Close()
	if err := errors.Join(os.Rename(filepath.Dir(moved.Path), path+"-dir"), os.Symlink(filepath.Dir(path), filepath.Dir(moved.Path))); err != nil {
		t.Fatal(err)
	}
	p.updateDump(&ipc.Dump{Path: moved.Path, Done: true, Error: "failed"})
	synctest.Wait()
	if _, err := os.Stat(path); err != nil {
		t.Errorf("another file was removed: %v", err)
	}
	// A process that opens files itself gets only the command.
	old := &Process{log: p.log, wakeup: make(chan struct{}, 1), hello: &ipc.Hello{}}
	if err := old.Dump(ipc.Command{Kind: ipc.CommandDump, Path: path + "2"}, targets); err != nil || len(old.commands) != 1 || old.commands[0].File != nil {
		t.Errorf("%+v, %v", old.commands, err)
	}
}

// A dump has failed, and is requested again with the same path. What the process still reports about the first one is
// not the end of the second.
func TestADumpOnceMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "dump")
		first := &ipc.Dump{Path: path, Done: true, Error: "no space", Turn: 1}
		p := &Process{log: zap.NewNop(), wakeup: make(chan struct{}, 1), hello: &ipc.Hello{AcceptsFiles: true}, status: &ipc.Status{Dump: first}}
		if err := p.Dump(ipc.Command{Kind: ipc.CommandDump, Path: path}, hostfile.Targets{}); err != nil {
			t.Fatal(err)
		}
		defer p.commands[0].File.Close()
		if _, s, _ := p.LastReport(); s.Dump.Done {
			t.Errorf("before the process reports anything: %+v", s.Dump)
		}
		if reported := p.updateDump(first); reported.Done || reported.Path != path {
			t.Errorf("the second dump is reported as %+v", reported)
		}
		synctest.Wait()
		if _, err := os.Stat(path); err != nil {
			t.Errorf("its file is gone: %v", err)
		}
		if reported := p.updateDump(&ipc.Dump{Path: path, Done: true, Error: "no space", Turn: 2}); reported.Error == "" {
			t.Errorf("its end is reported as %+v", reported)
		}
		synctest.Wait()
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the file of a dump that failed is there: %v", err)
		}
	})
}

func TestAnUndeliveredDumpDoesNotBlockTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Process{log: zap.NewNop(), wakeup: make(chan struct{}, 1), hello: &ipc.Hello{AcceptsFiles: true}, status: &ipc.Status{}}
		o := ipc.Command{Kind: ipc.CommandDump, Path: filepath.Join(t.TempDir(), "dump")}
		for i := range 2 {
			if err := p.Dump(o, hostfile.Targets{}); err != nil {
				t.Fatal(err)
			}
			p.dropCommands(p.commands[i:])
			synctest.Wait()
			if _, s, _ := p.LastReport(); !s.Dump.Done || s.Dump.Error == "" {
				t.Errorf("the dump is reported as %+v", s.Dump)
			}
		}
	})
}
