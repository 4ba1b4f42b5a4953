package ipc

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// The daemon owns the files and checksums of a backup series. With a CommandBackup whose Stream is set, the process
// therefore receives a connection instead of a file, the same for all disks, and sends each disk's content over it.
// Each message is a header, followed by data if its kind is StreamData, StreamMemory, StreamSuspect or a later one. The daemon
// answers only StreamEnd, StreamNear, StreamBaseline, StreamSums and StreamClone.

// CapBackupStreams is in Hello.Capabilities if the process accepts a connection for a backup.
const CapBackupStreams = "backup-streams"

// CapBackupMemory is in Hello.Capabilities if the process can also send the guest's memory over that connection.
const CapBackupMemory = "backup-memory"

// CapBackupTracking is in Hello.Capabilities if the process tracks changed blocks. It then sends each disk in ascending
// order, in whole blocks of 64 KiB, and each block at most once.
const CapBackupTracking = "backup-tracking"

// StreamKind is the type of a message in a backup stream.
type StreamKind uint32

const (
	StreamSize  StreamKind = iota + 1 // Bytes is the disk's size; sent first
	StreamData                        // data at Offset
	StreamZeros                       // Bytes zeros at Offset
	StreamEnd                         // end of the disk, as of Unix time Offset (seconds; 0 if unknown) and epoch Bytes; answered once durable
	StreamNear                        // the point in time is imminent, and the process waits for an answer; only with Command.Near
	// These are sent only with Command.MemoryBufferBytes, and before the first StreamEnd.
	StreamPointInTime // the point in time has just passed; Bytes is the guest's pause in nanoseconds
	StreamMemory      // the next bytes of the memory image
	// These are sent only with Command.StreamOptions.
	StreamBaseline // requests the name of the image that the disk's backup builds on
	StreamSums     // requests that image's checksums for segment Offset, which follow the answer
	StreamPast     // the point in time has passed, and includes epoch Bytes
	StreamInode    // Offset is the inode number of the disk's file
	StreamClone    // requests a clone of the first chunk of Bytes at Offset; the answer is the next offset
	// StreamSuspect precedes the first StreamEnd, and its data describes the damage. An older daemon fails the backup.
	StreamSuspect
	// StreamError ends the stream of a CommandSendChanges, and its data is the reason.
	StreamError
	// StreamChecksums is sent only for a CommandSendChanges. Its data has the checksums of the blocks in the next StreamData.
	StreamChecksums
)

// MaxStreamData limits the data of one message, in bytes.
const MaxStreamData = 1 << 20

// StreamHeader begins a message.
type StreamHeader struct {
	Kind   StreamKind
	Disk   uint32
	Offset int64
	Bytes  int64
}

const streamHeaderBytes = 24

// streamAnswer is the daemon's response to a message.
type streamAnswer struct {
	Error string `json:"error,omitempty"`
	Note  string `json:"note,omitempty"`
}

const maxStreamAnswer = 64 << 10

// BackupDisk is the process's end of a backup stream, for one disk.
type BackupDisk struct {
	Conn   *os.File
	Number int
	// Note is the daemon's description of the whole backup. It is set once the last disk has ended.
	Note string

	// Epoch is the last epoch that the backup is known to include.
	Epoch uint64
	asOf  int64
}

func (d *BackupDisk) send(kind StreamKind, off, bytes int64, data []byte) error {
	h := binary.LittleEndian.AppendUint32(make([]byte, 0, streamHeaderBytes), uint32(kind))
	h = binary.LittleEndian.AppendUint32(h, uint32(d.Number))
	h = binary.LittleEndian.AppendUint64(h, uint64(off))
	h = binary.LittleEndian.AppendUint64(h, uint64(bytes))
	_, err := d.Conn.Write(h)
	if err == nil && len(data) > 0 {
		_, err = d.Conn.Write(data)
	}
	if err == nil {
		return nil
	}
	// The daemon has aborted the backup, and may have sent the reason.
	if _, why := d.answer(); why != nil && !errors.Is(why, errNoAnswer) {
		return why
	}
	return fmt.Errorf("%w: %w", errNoAnswer, err)
}

// Truncate sends the disk's size.
func (d *BackupDisk) Truncate(size int64) error { return d.send(StreamSize, 0, size, nil) }

// Data sends the disk's content at off.
func (d *BackupDisk) Data(data []byte, off int64) error {
	return d.sendData(StreamData, data, off)
}

func (d *BackupDisk) sendData(kind StreamKind, data []byte, off int64) error {
	for len(data) > 0 {
		n := min(len(data), MaxStreamData)
		if err := d.send(kind, off, int64(n), data[:n]); err != nil {
			return err
		}
		data, off = data[n:], off+int64(n)
	}
	return nil
}

// Zeros reports a range of the disk that holds only zeros.
func (d *BackupDisk) Zeros(off, bytes int64) error { return d.send(StreamZeros, off, bytes, nil) }

// AsOf sets the time after which the guest's writes may be missing from the backup.
func (d *BackupDisk) AsOf(t time.Time) { d.asOf = t.Unix() }

// Sync ends the disk, and waits until the daemon has made it durable.
func (d *BackupDisk) Sync() (err error) {
	if err = d.send(StreamEnd, d.asOf, int64(d.Epoch), nil); err == nil {
		d.Note, err = d.answer()
	}
	return err
}

// Near waits until the daemon is ready for the backup's point in time.
func (d *BackupDisk) Near() (err error) {
	if err = d.send(StreamNear, 0, 0, nil); err == nil {
		_, err = d.answer()
	}
	return err
}

// MemoryStream writes the guest's memory to a backup stream.
type MemoryStream struct{ Conn *os.File }

// Captured reports that the point in time has just passed, and how long the guest was paused for it.
func (m MemoryStream) Captured(pause time.Duration) error {
	return (&BackupDisk{Conn: m.Conn}).send(StreamPointInTime, 0, int64(pause), nil)
}

func (m MemoryStream) Write(p []byte) (int, error) {
	if err := (&BackupDisk{Conn: m.Conn}).sendData(StreamMemory, p, 0); err != nil {
		return 0, err
	}
	return len(p), nil
}

var errNoAnswer = errors.New("the daemon that writes the backup has exited: run the command again")

func (d *BackupDisk) answer() (note string, err error) {
	var n uint32
	if err := binary.Read(d.Conn, binary.LittleEndian, &n); err != nil {
		return "", fmt.Errorf("%w: %w", errNoAnswer, err)
	}
	b := make([]byte, min(n, maxStreamAnswer))
	var a streamAnswer
	if _, err := io.ReadFull(d.Conn, b); err != nil {
		return "", fmt.Errorf("%w: %w", errNoAnswer, err)
	}
	if err := json.Unmarshal(b, &a); err != nil {
		return "", fmt.Errorf("read the daemon's response: %w", err)
	}
	if a.Error != "" {
		return "", errors.New(a.Error)
	}
	return a.Note, nil
}

// BackupReader is the daemon's end of a backup stream.
type BackupReader struct {
	conn io.ReadWriter
	data []byte
}

// NewBackupReader returns a reader of the backup stream on conn.
func NewBackupReader(conn io.ReadWriter) *BackupReader { return &BackupReader{conn: conn} }

// Next reads a message. The data is valid until the next call.
func (r *BackupReader) Next() (h StreamHeader, data []byte, err error) {
	if err := binary.Read(r.conn, binary.LittleEndian, &h); err != nil {
		return h, nil, err
	}
	if h.Kind != StreamData && h.Kind != StreamMemory && h.Kind != StreamSuspect && h.Kind != StreamError && h.Kind != StreamChecksums {
		return h, nil, nil
	}
	if h.Bytes < 0 || h.Bytes > MaxStreamData {
		return h, nil, fmt.Errorf("a message with %d bytes of data", h.Bytes)
	}
	if r.data == nil {
		r.data = make([]byte, MaxStreamData)
	}
	_, err = io.ReadFull(r.conn, r.data[:h.Bytes])
	return h, r.data[:h.Bytes], err
}

// Answer sends the process the response to a message, or the error that aborts the backup.
func (r *BackupReader) Answer(note string, why error) error {
	a := streamAnswer{Note: note}
	if why != nil {
		a.Error = why.Error()
	}
	b, err := json.Marshal(a)
	if err != nil {
		return err
	}
	if len(b) > maxStreamAnswer {
		return fmt.Errorf("a response of %d bytes", len(b))
	}
	_, err = r.conn.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}
