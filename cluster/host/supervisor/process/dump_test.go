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
	p := &Process{log: zaptest.NewLogger(t), poke: make(chan struct{}, 1), hello: &ipc.Hello{TakesFiles: true}}
	order := ipc.Order{Kind: ipc.OrderDump, Path: path}
	var targets hostfile.Targets
	if err := p.Dump(order, targets); err != nil {
		t.Fatal(err)
	}
	if len(p.orders) != 1 || p.orders[0].File == nil || p.orders[0].Order.Path != path {
		t.Fatalf("orders: %+v", p.orders)
	}
	defer p.orders[0].File.Close()
	if err := p.Dump(order, targets); err == nil {
		t.Error("two dumps at once")
	}
	p.dumped(&ipc.Dump{Path: path})
	p.dumped(&ipc.Dump{Path: "/elsewhere", Done: true, Error: "failed"})
	if _, err := os.Stat(path); err != nil {
		t.Fatal(err)
	}
	p.dumped(&ipc.Dump{Path: path, Done: true, Error: "failed"})
	synctest.Wait()
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file of a dump that failed is there: %v", err)
	}
	if err := p.Dump(order, targets); err != nil {
		t.Fatal(err)
	}
	defer p.orders[1].File.Close()
	p.dumped(&ipc.Dump{Path: path, Done: true, Bytes: 7})
	if _, err := os.Stat(path); err != nil {
		t.Error(err)
	}
	// A file that is there already is nobody's to overwrite.
	if err := p.Dump(order, targets); !errors.Is(err, os.ErrExist) {
		t.Errorf("%v, want that it exists", err)
	}
	// A name that leads elsewhere by now is not followed.
	moved := order
	moved.Path = filepath.Join(filepath.Dir(path), "moved", "dump")
	if err := errors.Join(os.Mkdir(filepath.Dir(moved.Path), 0o700), p.Dump(moved, targets)); err != nil {
		t.Fatal(err)
	}
	defer p.orders[2].File.Close()
	if err := errors.Join(os.Rename(filepath.Dir(moved.Path), path+"-dir"), os.Symlink(filepath.Dir(path), filepath.Dir(moved.Path))); err != nil {
		t.Fatal(err)
	}
	p.dumped(&ipc.Dump{Path: moved.Path, Done: true, Error: "failed"})
	synctest.Wait()
	if _, err := os.Stat(path); err != nil {
		t.Errorf("another file was removed: %v", err)
	}
	// A process that opens files itself gets the order alone.
	old := &Process{log: p.log, poke: make(chan struct{}, 1), hello: &ipc.Hello{}}
	if err := old.Dump(ipc.Order{Kind: ipc.OrderDump, Path: path + "2"}, targets); err != nil || len(old.orders) != 1 || old.orders[0].File != nil {
		t.Errorf("%+v, %v", old.orders, err)
	}
}

// A dump has failed, and is ordered once more with the same path. What the process still says of the first one is not the end of the second.
func TestADumpOnceMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "dump")
		first := &ipc.Dump{Path: path, Done: true, Error: "no space", Turn: 1}
		p := &Process{log: zap.NewNop(), poke: make(chan struct{}, 1), hello: &ipc.Hello{TakesFiles: true}, status: &ipc.Status{Dump: first}}
		if err := p.Dump(ipc.Order{Kind: ipc.OrderDump, Path: path}, hostfile.Targets{}); err != nil {
			t.Fatal(err)
		}
		defer p.orders[0].File.Close()
		if _, s, _ := p.Said(); s.Dump.Done {
			t.Errorf("before the process says anything: %+v", s.Dump)
		}
		if told := p.dumped(first); told.Done || told.Path != path {
			t.Errorf("the second dump is told of as %+v", told)
		}
		synctest.Wait()
		if _, err := os.Stat(path); err != nil {
			t.Errorf("its file is gone: %v", err)
		}
		if told := p.dumped(&ipc.Dump{Path: path, Done: true, Error: "no space", Turn: 2}); told.Error == "" {
			t.Errorf("its end is told of as %+v", told)
		}
		synctest.Wait()
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the file of a dump that failed is there: %v", err)
		}
	})
}

func TestAnUndeliveredDumpDoesNotBlockTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Process{log: zap.NewNop(), poke: make(chan struct{}, 1), hello: &ipc.Hello{TakesFiles: true}, status: &ipc.Status{}}
		o := ipc.Order{Kind: ipc.OrderDump, Path: filepath.Join(t.TempDir(), "dump")}
		for i := range 2 {
			if err := p.Dump(o, hostfile.Targets{}); err != nil {
				t.Fatal(err)
			}
			p.dropOrders(p.orders[i:])
			synctest.Wait()
			if _, s, _ := p.Said(); !s.Dump.Done || s.Dump.Error == "" {
				t.Errorf("the dump is reported as %+v", s.Dump)
			}
		}
	})
}
