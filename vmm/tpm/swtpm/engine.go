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
	orderInit       = 2
	orderGetState   = 12 // flags, type, offset; the response continues with flags, length, length, data
	orderSetState   = 13 // flags, type, length, data
	orderBufferSize = 17 // size; the response continues with size, minimum, maximum

	partPermanent = 1
	partVolatile  = 2
)

// CommandTimeout limits how long swtpm may take for a command. The slowest, RSA key generation, takes seconds.
const Patience = time.Minute

// Engine implements tpm.Engine with a swtpm process obtained from a TPM launcher. If swtpm dies or hangs during a
// command, the command is retried once on a new process.
type Engine struct {
	launcher *net.UnixConn
	answers  chan answer
	gone     chan struct{}
	patience time.Duration
	healed   func(error)

	mu            sync.Mutex
	control, data *os.File   // nil if there is no swtpm
	has           *tpm.State // the state that swtpm holds; nil if none has been loaded
}

// launcherReply is a reply from the TPM launcher.
type answer struct {
	text  string
	files []*os.File
}

// Open takes ownership of a socket connected to a TPM launcher, and returns once a swtpm responds. onRecovered is
// called with the original error whenever a command succeeds on its retry.
func Open(socket *os.File, patience time.Duration, healed func(error)) (*Engine, error) {
	c, err := connect(socket)
	if err != nil {
		return nil, err
	}
	e := &Engine{launcher: c, answers: make(chan answer, 1), gone: make(chan struct{}), patience: patience, healed: healed}
	e.mu.Lock()
	defer e.mu.Unlock()
	go e.listen()
	if _, err := e.renew(); err != nil {
		words, _ := e.renew() // to collect the output that explains the failure
		e.Close()
		return nil, withWords(err, words)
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
		e.drop()
	}()
	for {
		text, rights := make([]byte, maxWords), make([]byte, unix.CmsgSpace(2*4))
		n, m, _, _, err := e.launcher.ReadMsgUnix(text, rights)
		if err != nil || n == 0 {
			return
		}
		a := answer{text: string(text[:n])}
		messages, _ := unix.ParseSocketControlMessage(rights[:m]) // a reply without sockets counts as a failure
		for _, message := range messages {
			fds, _ := unix.ParseUnixRights(&message)
			for _, fd := range fds {
				_ = unix.SetNonblock(fd, true) // on failure, setting a deadline fails and reports the error
				a.files = append(a.files, os.NewFile(uintptr(fd), "swtpm"))
			}
		}
		select {
		case e.answers <- a:
		default: // unsolicited reply
			return
		}
	}
}

func (e *Engine) drop() {
	e.control.Close()
	e.data.Close()
	e.control, e.data, e.has = nil, nil, nil
}

// restart replaces the current swtpm with a new one, and returns the last output of the old one.
func (e *Engine) renew() (words string, err error) {
	e.drop()
	_, _ = e.launcher.Write([]byte{0}) // fails only if the TPM launcher is gone
	limit := time.NewTimer(e.patience)
	defer limit.Stop()
	var a answer
	select {
	case a = <-e.answers:
	case <-e.gone:
		return "", fmt.Errorf("%w: the process that starts swtpm has ended", tpm.ErrUnusable)
	case <-limit.C:
		e.launcher.Close()
		return "", fmt.Errorf("%w: the process that starts swtpm is not responding", tpm.ErrUnusable)
	}
	words = textfmt.Text(strings.Join(strings.Fields(a.text[1:]), " "))
	if len(a.files) != 2 {
		return "", fmt.Errorf("%w: start swtpm: %s", tpm.ErrUnusable, words)
	}
	e.control, e.data = a.files[0], a.files[1]
	if _, err := e.order(3, nil, orderBufferSize, tpm.BufferBytes); err != nil {
		e.drop()
		return words, fmt.Errorf("%w: swtpm does not come up: %w", tpm.ErrUnusable, err)
	}
	return words, nil
}

func withWords(err error, words string) error {
	if words == "" {
		return err
	}
	return fmt.Errorf("%w (%s)", err, words)
}

// Execute implements tpm.Engine.
func (e *Engine) Execute(from tpm.State, command []byte) (to tpm.State, response []byte, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var first error
	for {
		if to, response, err = e.try(from, command); err == nil {
			if first != nil {
				e.healed(first)
			}
			return to, response, nil
		}
		words, _ := e.renew() // if this fails, the next attempt reports it
		if err = withWords(err, words); first != nil {
			return to, nil, err
		}
		first = err
	}
}

func (e *Engine) try(from tpm.State, command []byte) (to tpm.State, response []byte, err error) {
	if e.control == nil || e.has != nil && !(bytes.Equal(e.has.Permanent, from.Permanent) && bytes.Equal(e.has.Volatile, from.Volatile)) {
		if _, err := e.renew(); err != nil {
			return to, nil, err
		}
	}
	if e.has == nil {
		if err := e.load(from); err != nil {
			return to, nil, fmt.Errorf("%w: swtpm does not take its state, which may be of a later libtpms: %w", tpm.ErrUnusable, err)
		}
		e.has = &from
	}
	if command == nil {
		return from, nil, nil
	}
	if response, err = e.transmit(command); err == nil {
		to.Permanent, err = e.part(partPermanent)
	}
	if err == nil {
		to.Volatile, err = e.part(partVolatile)
	}
	if err != nil {
		return to, nil, fmt.Errorf("swtpm has failed at command %#x: %w", binary.BigEndian.Uint32(command[6:]), err)
	}
	e.has = &to
	return to, response, nil
}

// load loads a state into a new swtpm and powers it on.
func (e *Engine) load(s tpm.State) error {
	for i, data := range [][]byte{s.Permanent, s.Volatile} {
		if len(data) == 0 {
			continue
		}
		if _, err := e.order(0, data, orderSetState, 0, partPermanent+uint32(i), uint32(len(data))); err != nil {
			return err
		}
	}
	_, err := e.order(0, nil, orderInit, 0)
	return err
}

// getStateBlob fetches one blob of the state.
func (e *Engine) part(which uint32) ([]byte, error) {
	told, err := e.order(3, nil, orderGetState, 0, which, 0)
	if err != nil {
		return nil, err
	}
	if told[1] != told[2] || told[1] > tpm.MaxPartBytes {
		return nil, fmt.Errorf("it gives %d of the %d bytes of a state", told[2], told[1])
	}
	b := make([]byte, told[1])
	_, err = io.ReadFull(e.control, b)
	return b, err
}

// controlCommand sends args and data on the control channel. On success it returns the replyFields numbers that follow
// the result code.
func (e *Engine) order(answered int, data []byte, numbers ...uint32) ([]uint32, error) {
	var b []byte
	for _, n := range numbers {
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
	told := make([]uint32, answered)
	return told, binary.Read(e.control, binary.BigEndian, told)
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
	err := to.SetDeadline(time.Now().Add(e.patience))
	_, failed := to.Write(message)
	return errors.Join(err, failed)
}
