package swtpm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/vmm/tpm"
)

// Commands of swtpm's control channel, and the types of its state blobs (swtpm_ioctls(3)). All numbers are big-endian
// u32, and each response begins with a result code.
const (
	cmdInit          = 2
	cmdGetStateBlob  = 12 // flags, type, offset; the response continues with flags, length, length, data
	cmdSetStateBlob  = 13 // flags, type, length, data
	cmdSetBufferSize = 17 // size; the response continues with size, minimum, maximum

	blobPermanent = 1
	blobVolatile  = 2
)

// CommandTimeout limits how long swtpm may take for a command. The slowest, RSA key generation, takes seconds.
const CommandTimeout = time.Minute

// Engine implements tpm.Engine with a swtpm process obtained from a TPM launcher. If swtpm dies or hangs during a
// command, the command is retried once on a new process.
type Engine struct {
	launcher    *net.UnixConn
	replies     chan launcherReply
	gone        chan struct{}
	timeout     time.Duration
	onRecovered func(error)

	mu            sync.Mutex
	control, data *os.File   // nil if there is no swtpm
	loaded        *tpm.State // the state that swtpm holds; nil if none has been loaded
}

// launcherReply is a reply from the TPM launcher.
type launcherReply struct {
	text  string
	files []*os.File
}

// Open takes ownership of a socket connected to a TPM launcher, and returns once a swtpm responds. onRecovered is
// called with the original error whenever a command succeeds on its retry.
func Open(socket *os.File, timeout time.Duration, onRecovered func(error)) (*Engine, error) {
	c, err := connect(socket)
	if err != nil {
		return nil, err
	}
	e := &Engine{launcher: c, replies: make(chan launcherReply, 1), gone: make(chan struct{}), timeout: timeout, onRecovered: onRecovered}
	e.mu.Lock()
	defer e.mu.Unlock()
	go e.listen()
	if _, err := e.restart(); err != nil {
		output, _ := e.restart() // to collect the output that explains the failure
		e.Close()
		return nil, withOutput(err, output)
	}
	return e, nil
}

// Gone returns a channel that is closed when the TPM launcher has exited. No swtpm can be started after that.
func (e *Engine) Gone() <-chan struct{} { return e.gone }

// Close terminates the TPM launcher and swtpm, which aborts any command in progress.
func (e *Engine) Close() { e.launcher.Close() }

func (e *Engine) listen() {
	defer func() {
		close(e.gone)
		e.mu.Lock()
		defer e.mu.Unlock()
		e.disconnect()
	}()
	for {
		text, rights := make([]byte, maxReplyBytes), make([]byte, unix.CmsgSpace(2*4))
		n, m, _, _, err := e.launcher.ReadMsgUnix(text, rights)
		if err != nil || n == 0 {
			return
		}
		a := launcherReply{text: string(text[:n])}
		messages, _ := unix.ParseSocketControlMessage(rights[:m]) // a reply without sockets counts as a failure
		for _, message := range messages {
			fds, _ := unix.ParseUnixRights(&message)
			for _, fd := range fds {
				_ = unix.SetNonblock(fd, true) // on failure, setting a deadline fails and reports the error
				a.files = append(a.files, os.NewFile(uintptr(fd), "swtpm"))
			}
		}
		select {
		case e.replies <- a:
		default: // unsolicited reply
			return
		}
	}
}

func (e *Engine) disconnect() {
	e.control.Close()
	e.data.Close()
	e.control, e.data, e.loaded = nil, nil, nil
}

// restart replaces the current swtpm with a new one, and returns the last output of the old one.
func (e *Engine) restart() (output string, err error) {
	e.disconnect()
	_, _ = e.launcher.Write([]byte{0}) // fails only if the TPM launcher is gone
	timer := time.NewTimer(e.timeout)
	defer timer.Stop()
	var a launcherReply
	select {
	case a = <-e.replies:
	case <-e.gone:
		return "", fmt.Errorf("%w: the process that starts swtpm has ended", tpm.ErrUnusable)
	case <-timer.C:
		e.launcher.Close()
		return "", fmt.Errorf("%w: the process that starts swtpm is not responding", tpm.ErrUnusable)
	}
	output = textfmt.Text(strings.Join(strings.Fields(a.text[1:]), " "))
	if len(a.files) != 2 {
		return "", fmt.Errorf("%w: start swtpm: %s", tpm.ErrUnusable, output)
	}
	e.control, e.data = a.files[0], a.files[1]
	if _, err := e.controlCommand(3, nil, cmdSetBufferSize, tpm.BufferBytes); err != nil {
		e.disconnect()
		return output, fmt.Errorf("%w: swtpm does not come up: %w", tpm.ErrUnusable, err)
	}
	return output, nil
}

func withOutput(err error, output string) error {
	if output == "" {
		return err
	}
	return fmt.Errorf("%w (%s)", err, output)
}

// Execute implements tpm.Engine.
func (e *Engine) Execute(from tpm.State, command []byte) (to tpm.State, response []byte, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var first error
	for {
		if to, response, err = e.try(from, command); err == nil {
			if first != nil {
				e.onRecovered(first)
			}
			return to, response, nil
		}
		output, _ := e.restart() // if this fails, the next attempt reports it
		if err = withOutput(err, output); first != nil {
			return to, nil, err
		}
		first = err
	}
}

func (e *Engine) try(from tpm.State, command []byte) (to tpm.State, response []byte, err error) {
	if e.control == nil || e.loaded != nil && !(bytes.Equal(e.loaded.Permanent, from.Permanent) && bytes.Equal(e.loaded.Volatile, from.Volatile)) {
		if _, err := e.restart(); err != nil {
			return to, nil, err
		}
	}
	if e.loaded == nil {
		if err := e.load(from); err != nil {
			return to, nil, fmt.Errorf("%w: swtpm does not take its state, which may be of a later libtpms: %w", tpm.ErrUnusable, err)
		}
		e.loaded = &from
	}
	if command == nil {
		return from, nil, nil
	}
	if response, err = e.transmit(command); err == nil {
		to.Permanent, err = e.getStateBlob(blobPermanent)
	}
	if err == nil {
		to.Volatile, err = e.getStateBlob(blobVolatile)
	}
	if err != nil {
		return to, nil, fmt.Errorf("swtpm has failed at command %#x: %w", binary.BigEndian.Uint32(command[6:]), err)
	}
	e.loaded = &to
	return to, response, nil
}

// load loads a state into a new swtpm and powers it on.
func (e *Engine) load(s tpm.State) error {
	for i, data := range [][]byte{s.Permanent, s.Volatile} {
		if len(data) == 0 {
			continue
		}
		if _, err := e.controlCommand(0, data, cmdSetStateBlob, 0, blobPermanent+uint32(i), uint32(len(data))); err != nil {
			return err
		}
	}
	_, err := e.controlCommand(0, nil, cmdInit, 0)
	return err
}

// getStateBlob fetches one blob of the state.
func (e *Engine) getStateBlob(blobType uint32) ([]byte, error) {
	fields, err := e.controlCommand(3, nil, cmdGetStateBlob, 0, blobType, 0)
	if err != nil {
		return nil, err
	}
	if fields[1] != fields[2] || fields[1] > tpm.MaxPartBytes {
		return nil, fmt.Errorf("it gives %d of the %d bytes of a state", fields[2], fields[1])
	}
	b := make([]byte, fields[1])
	_, err = io.ReadFull(e.control, b)
	return b, err
}

// controlCommand sends args and data on the control channel. On success it returns the replyFields numbers that follow
// the result code.
func (e *Engine) controlCommand(replyFields int, data []byte, args ...uint32) ([]uint32, error) {
	var b []byte
	for _, n := range args {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	if err := e.send(e.control, append(b, data...)); err != nil {
		return nil, err
	}
	var result uint32
	if err := binary.Read(e.control, binary.BigEndian, &result); err != nil {
		return nil, err
	}
	if result != 0 {
		return nil, fmt.Errorf("error %#x", result)
	}
	fields := make([]uint32, replyFields)
	return fields, binary.Read(e.control, binary.BigEndian, fields)
}

// transmit sends a TPM command and returns its response.
func (e *Engine) transmit(command []byte) ([]byte, error) {
	if err := e.send(e.data, command); err != nil {
		return nil, err
	}
	b := make([]byte, tpm.BufferBytes)
	if _, err := io.ReadFull(e.data, b[:tpm.HeaderBytes]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(b[2:])
	if size < tpm.HeaderBytes || size > tpm.BufferBytes {
		return nil, fmt.Errorf("a response of %d bytes", size)
	}
	_, err := io.ReadFull(e.data, b[tpm.HeaderBytes:size])
	return b[:size], err
}

// send writes a message with a single write, as swtpm requires, and sets the deadline for its response.
func (e *Engine) send(to *os.File, message []byte) error {
	err := to.SetDeadline(time.Now().Add(e.timeout))
	_, writeErr := to.Write(message)
	return errors.Join(err, writeErr)
}
