package ipc

import (
	"fmt"
	"io"
)

// CommandRefreshTracking makes the process update its changed block tracking in the background (storage/cbt).
const CommandRefreshTracking = "refresh-tracking"

// StreamOptions are for processes with CapBackupTracking. Their presence requests StreamPast.
type StreamOptions struct {
	// Reflink makes the process use a Cloner instead of sending the data.
	Reflink bool `json:"reflink,omitempty"`
	// Track is true if the daemon answers StreamBaseline and StreamSums.
	Track bool `json:"track,omitempty"`
	// ReserveBytes is the disk space that the process leaves free when it saves overwritten blocks.
	ReserveBytes uint64 `json:"reserve_bytes,omitempty"`
}

// Baseline returns the name of the image that the disk's backup builds on; "" for a full backup.
func (d *BackupDisk) Baseline() (string, error) {
	if err := d.send(StreamBaseline, 0, 0, nil); err != nil {
		return "", err
	}
	return d.answer()
}

// Sums reads that image's checksums for a segment.
func (d *BackupDisk) Sums(segment int64, into []byte) error {
	if err := d.send(StreamSums, segment, 0, nil); err != nil {
		return err
	}
	if _, err := d.answer(); err != nil {
		return err
	}
	if _, err := io.ReadFull(d.Conn, into); err != nil {
		return fmt.Errorf("%w: %w", errNoAnswer, err)
	}
	return nil
}

// Past reports that the backup's point in time has passed.
func (d *BackupDisk) Past() error { return d.send(StreamPast, 0, int64(d.Epoch), nil) }

// AnswerSums answers StreamSums.
func (r *BackupReader) AnswerSums(sums []byte) error {
	if err := r.Answer("", nil); err != nil {
		return err
	}
	_, err := r.conn.Write(sums)
	return err
}
