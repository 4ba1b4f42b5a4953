package disks

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/durable"
)

// stagedMemory is the name of the memory image in a staging directory.
const stagedMemory = "memory.img"

// WriteMemory stages the memory image that the command's MemoryOf refers to. write produces its content.
func (s *Staged) WriteMemory(write func(io.Writer) error) error {
	f, err := os.OpenFile(filepath.Join(s.dir, stagedMemory), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = write(&durable.SyncingWriter{File: f}); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// installMemory installs the staged memory image, if any, so that the guest is suspended on the disks just installed.
func (s *Staged) installMemory(ctx context.Context, dir string, progress func(done, all int64)) error {
	r := s.Command.Restoration
	if r == nil || r.MemoryOf == nil {
		return nil
	}
	spec := *r.MemoryOf
	stamps := make([]string, len(spec.AllDisks()))
	for i, d := range spec.AllDisks() {
		if d.ReadOnly {
			continue
		}
		f, err := os.Open(Path(dir, spec, i))
		if err != nil {
			return err
		}
		_, own := spec.DiskNumber(i)
		stamps[i], err = durable.Stamp(f, int64(d.SizeBytes), !own, ctx.Err)
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	b, err := json.Marshal(stamps)
	if err == nil {
		err = durable.WriteFile(ipc.RestoredFile(dir, s.Term), b, 0o600)
	}
	if err != nil {
		return err
	}
	return replace(ctx, filepath.Join(s.dir, stagedMemory), ipc.MemoryFile(dir, s.Term), progress)
}
