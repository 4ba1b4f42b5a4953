// Package control is the protocol between the agent in an emulated host and the process that started the host. It is a
// bidirectional stream of messages over a virtio-serial or plain serial port, and multiplexes concurrent commands.
package control

import (
	"encoding/gob"
	"fmt"
	"io"
	"sync"
)

// PortName is the virtio-serial port's name.
const PortName = "pollux.control"

// Kind is the type of a message.
type Kind byte

const (
	Ready       Kind = iota + 1 // from the agent: the host is up
	Start                       // to the agent: run Command under this ID
	Input                       // to the agent: Data for the command's standard input; empty for EOF
	Kill                        // to the agent: send the signal Code to the command's process group
	Output                      // from the agent: Data from the command's standard output
	ErrorOutput                 // from the agent: Data from the command's standard error
	Exit                        // from the agent: the command has exited
)

// Message is a message in either direction. ID identifies the command that it belongs to.
type Message struct {
	ID      uint64
	Kind    Kind
	Command *Command
	Data    []byte
	Code    int    // Exit: the exit code, or 128 plus the signal; Kill: the signal
	Error   string // Exit: why there is no exit code; Ready: errors during setup
}

// Command is a command to run in the host. Argv[0] may be one of the agent's built-in commands.
type Command struct {
	Argv []string
	Dir  string
	Env  []string // added to the agent's environment
}

// The agent's built-in commands.
const (
	Put      = "@put"      // PATH MODE: writes its input to a file, mode in octal
	Get      = "@get"      // PATH: prints a file
	List     = "@list"     // PATTERN: prints the regular files below matching directories, NUL-terminated
	PowerOff = "@poweroff" // syncs the disks and powers the host off
)

// ChunkBytes bounds a message's data.
const ChunkBytes = 32 << 10

// Conn is one end of the channel. Send may be called from several goroutines, Receive from one.
type Conn struct {
	mu  sync.Mutex
	enc *gob.Encoder
	dec *gob.Decoder
}

// NewConn returns a Conn that uses rw.
func NewConn(rw io.ReadWriter) *Conn {
	return &Conn{enc: gob.NewEncoder(rw), dec: gob.NewDecoder(rw)}
}

// Send sends a message.
func (c *Conn) Send(m *Message) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.enc.Encode(m); err != nil {
		return fmt.Errorf("control channel: %w", err)
	}
	return nil
}

// Receive waits for a message.
func (c *Conn) Receive() (*Message, error) {
	m := &Message{}
	if err := c.dec.Decode(m); err != nil {
		return nil, fmt.Errorf("control channel: %w", err)
	}
	return m, nil
}

// Queue is an unbounded queue of chunks for a consumer that may be slow. The goroutine that serves the channel must
// never block on one command's reader.
type Queue struct {
	mu     sync.Mutex
	wake   *sync.Cond
	chunks [][]byte
	closed bool
}

// NewQueue returns an empty queue.
func NewQueue() *Queue {
	q := &Queue{}
	q.wake = sync.NewCond(&q.mu)
	return q
}

// Put adds a chunk and takes ownership of it.
func (q *Queue) Put(b []byte) {
	q.mu.Lock()
	q.chunks = append(q.chunks, b)
	q.mu.Unlock()
	q.wake.Signal()
}

// Close marks the end of the data.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.wake.Broadcast()
}

// Drain writes to w until the queue is closed and empty. After a write error it discards the rest.
func (q *Queue) Drain(w io.Writer) (err error) {
	for {
		q.mu.Lock()
		for len(q.chunks) == 0 && !q.closed {
			q.wake.Wait()
		}
		chunks := q.chunks
		q.chunks = nil
		q.mu.Unlock()
		if len(chunks) == 0 {
			return err
		}
		for _, b := range chunks {
			if err == nil {
				_, err = w.Write(b)
			}
		}
	}
}
