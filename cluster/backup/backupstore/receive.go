package backupstore

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// Receive writes the backup that a guest's process streams (ipc.BackupDisk), until the stream ends. By then the process
// has exited, the backup is complete, or the process has been sent the error.
func Receive(set *Set, conn *os.File) error {
	defer set.Close()
	defer conn.Close()
	r := ipc.NewBackupReader(conn)
	giveWay, end := cpuyield.Begin()
	defer end()
	for ; ; giveWay() {
		h, data, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if set.Check != nil {
			if err := set.Check(); err != nil {
				return errors.Join(err, r.Answer("", err))
			}
		}
		disk := int(h.Disk)
		switch h.Kind {
		case ipc.StreamSize:
			err = set.Resize(disk, h.Bytes)
		case ipc.StreamData:
			err = set.WriteAt(disk, data, h.Offset)
		case ipc.StreamZeros:
			err = set.Zero(disk, h.Offset, h.Bytes)
		case ipc.StreamNear:
			if set.Near != nil {
				set.Near()
			}
			err = r.Answer("", nil)
		case ipc.StreamBaseline, ipc.StreamSums:
			err = set.answerBaseline(r, h)
		case ipc.StreamInode:
			err = set.checkInode(disk, uint64(h.Offset))
		case ipc.StreamClone:
			err = set.clonePiece(r, h)
		case ipc.StreamPast:
			err = set.past(uint64(h.Bytes))
		case ipc.StreamPointInTime, ipc.StreamMemory:
			err = set.takeMemory(h, data)
		case ipc.StreamSuspect:
			err = set.markSuspect(string(data))
		case ipc.StreamEnd:
			var note string
			if note, err = set.end(h); err == nil {
				err = r.Answer(note, nil)
			}
		default:
			err = fmt.Errorf("the process sent a message of kind %d, which this version does not support", h.Kind)
		}
		if err != nil {
			return errors.Join(err, r.Answer("", err))
		}
	}
}

// end handles the end of a disk in the stream.
func (s *Set) end(h ipc.StreamHeader) (note string, err error) {
	if h.Offset > 0 && s.descriptionJSON == "" { // older processes send no time
		s.date(time.Unix(h.Offset, 0))
	}
	if err := s.past(uint64(h.Bytes)); err != nil {
		return "", err
	}
	return s.Finish(int(h.Disk))
}

// past handles any message which shows that the point in time has passed.
func (s *Set) past(epoch uint64) error {
	if s.Past != nil {
		s.Past()
	}
	confirm := s.Confirm
	if s.Confirm = nil; confirm == nil {
		return nil
	}
	return confirm(epoch)
}

func (s *Set) answerBaseline(r *ipc.BackupReader, h ipc.StreamHeader) error {
	name, baseline := s.baseline(int(h.Disk))
	if h.Kind == ipc.StreamBaseline {
		return r.Answer(name, nil)
	}
	if baseline == nil || h.Offset < 0 {
		return ErrUnknown
	}
	sums := new(cbt.Sums)
	if err := baseline(h.Offset, sums); err != nil {
		return err
	}
	return r.AnswerSums(sums[:])
}

// Memory receives the image of a guest's memory, taken at the same point in time as the disks.
type Memory interface {
	io.Writer
	// Captured is called just after the point in time, with the duration of the guest's pause.
	Captured(pause time.Duration)
}

func (s *Set) takeMemory(h ipc.StreamHeader, data []byte) (err error) {
	switch {
	case s.Memory == nil:
		err = errors.New("the process sent the guest's memory, which was not requested")
	case h.Kind == ipc.StreamPointInTime:
		s.Memory.Captured(time.Duration(h.Bytes))
	default:
		_, err = s.Memory.Write(data)
	}
	return err
}
