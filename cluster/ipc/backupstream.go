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

// A series of backups (package backups) has sums and several files. They are the daemon's: with an order for a backup whose Stream is set the process
// gets one end of a connection in place of a file, the same for all disks, and tells there what each disk holds. Each message is a header, with data
// behind it if its kind is StreamData, StreamMemory or StreamSuspect. The daemon answers only StreamEnd, StreamNear, StreamBaseline, StreamSums and StreamClone.

// BackupStreams is among the orders that a process follows if it takes a connection for a backup.
const BackupStreams = "backup-streams"

// BackupMemory is among them if it can tell the guest's memory there, too.
const BackupMemory = "backup-memory"

// BackupTracking is among them if it tracks changed blocks. It then sends each disk in ascending order, in whole
// blocks of 64 KiB, and each block at most once.
const BackupTracking = "backup-tracking"

// StreamKind is what a message of a backup says of a disk.
type StreamKind uint32

const (
	StreamSize  StreamKind = iota + 1 // Bytes is its size; comes first
	StreamData                        // the data from Offset on
	StreamZeros                       // Bytes from Offset on are zeros
	StreamEnd                         // that was all, as of the time Offset (Unix, in seconds; 0: unknown) and the epoch Bytes. The answer comes when it is durable
	StreamNear                        // the point in time is next, and the process waits for an answer. Only after an order with Near
	// These come only after an order with MemoryRoom, and before the first StreamEnd.
	StreamMoment // the moment has just been. Bytes is for how many nanoseconds the guest has stood still for it
	StreamMemory // the next bytes of the image of the guest's memory
	// These come only after an order with StreamOptions.
	StreamBaseline // which image does the disk's backup build on?
	StreamSums     // what are its checksums for the segment Offset? They follow the answer
	StreamPast     // the point in time has passed, and includes the epoch Bytes
	StreamInode    // Offset is the inode number of its file
	StreamClone    // clone the first piece of Bytes from Offset on. The answer is the offset after it
	// StreamSuspect comes before the first StreamEnd, and its data says what is damaged. An earlier daemon fails the backup.
	StreamSuspect
)

// StreamMax is how many bytes of data a message has at most.
const StreamMax = 1 << 20

// StreamHeader begins a message.
type StreamHeader struct {
	Kind   StreamKind
	Disk   uint32
	Offset int64
	Bytes  int64
}

const streamHeaderBytes = 24

// streamAnswer is the daemon's.
type streamAnswer struct {
	Error string `json:"error,omitempty"`
	Note  string `json:"note,omitempty"`
}

const streamAnswerMax = 64 << 10

// BackupDisk is a disk in a backup's connection, for the process that copies it.
type BackupDisk struct {
	Conn   *os.File
	Number int
	// Note is what the daemon says of the whole backup, once the last disk has ended.
	Note string

	// Epoch is the last one that the backup is known to include.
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
	// The daemon has given up, and may have said why.
	if _, why := d.answer(); why != nil && !errors.Is(why, errNoAnswer) {
		return why
	}
	return fmt.Errorf("%w: %w", errNoAnswer, err)
}

// Truncate says how large the disk is.
func (d *BackupDisk) Truncate(size int64) error { return d.send(StreamSize, 0, size, nil) }

// Data says what the disk holds from off on.
func (d *BackupDisk) Data(data []byte, off int64) error {
	return d.sendData(StreamData, data, off)
}

func (d *BackupDisk) sendData(kind StreamKind, data []byte, off int64) error {
	for len(data) > 0 {
		n := min(len(data), StreamMax)
		if err := d.send(kind, off, int64(n), data[:n]); err != nil {
			return err
		}
		data, off = data[n:], off+int64(n)
	}
	return nil
}

// Zeros says that the disk has nothing but zeros somewhere.
func (d *BackupDisk) Zeros(off, bytes int64) error { return d.send(StreamZeros, off, bytes, nil) }

// AsOf says since when the guest's writes may be missing in the backup.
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

// MemoryStream is the guest's memory in a backup's connection.
type MemoryStream struct{ Conn *os.File }

// Moment says that it has just been, and for how long the guest has stood still.
func (m MemoryStream) Moment(pause time.Duration) error {
	return (&BackupDisk{Conn: m.Conn}).send(StreamMoment, 0, int64(pause), nil)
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
	b := make([]byte, min(n, streamAnswerMax))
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

// BackupReader is the daemon's end of a backup's connection.
type BackupReader struct {
	conn io.ReadWriter
	data []byte
}

// NewBackupReader reads what a process tells of its disks.
func NewBackupReader(conn io.ReadWriter) *BackupReader { return &BackupReader{conn: conn} }

// Next reads a message. Its data stay as they are until the next one.
func (r *BackupReader) Next() (h StreamHeader, data []byte, err error) {
	if err := binary.Read(r.conn, binary.LittleEndian, &h); err != nil {
		return h, nil, err
	}
	if h.Kind != StreamData && h.Kind != StreamMemory && h.Kind != StreamSuspect {
		return h, nil, nil
	}
	if h.Bytes < 0 || h.Bytes > StreamMax {
		return h, nil, fmt.Errorf("a message with %d bytes of data", h.Bytes)
	}
	if r.data == nil {
		r.data = make([]byte, StreamMax)
	}
	_, err = io.ReadFull(r.conn, r.data[:h.Bytes])
	return h, r.data[:h.Bytes], err
}

// Answer tells the process what has become of a disk that has ended, or why there will be no backup.
func (r *BackupReader) Answer(note string, why error) error {
	a := streamAnswer{Note: note}
	if why != nil {
		a.Error = why.Error()
	}
	b, err := json.Marshal(a)
	if err != nil {
		return err
	}
	if len(b) > streamAnswerMax {
		return fmt.Errorf("a response of %d bytes", len(b))
	}
	_, err = r.conn.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(b))), b...))
	return err
}
