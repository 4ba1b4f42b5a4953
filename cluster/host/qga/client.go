package qga

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"
)

var (
	// ErrNoAgent means that no agent responds.
	ErrNoAgent = errors.New("the guest agent is not responding: is qemu-guest-agent installed and running in the guest?")
	// ErrAgent means that the agent rejected the command, or sent an invalid response.
	ErrAgent = errors.New("the guest's agent")
	// ErrCommand means that there is no such command.
	ErrCommand = errors.New("unknown guest agent command")
)

// command is an agent command that an operator may run.
type command struct {
	name    string
	execute string
	silent  bool // success has no response (QEMU, qga/qapi-schema.json)
	slow    bool // takes as long as the guest's disks do
	args    map[string]any
}

var commands = []command{
	{name: "ping", execute: "guest-ping"},
	{name: "info", execute: "guest-get-osinfo"},
	{name: "version", execute: "guest-info"},
	{name: "freeze", execute: "guest-fsfreeze-freeze", slow: true},
	{name: "thaw", execute: "guest-fsfreeze-thaw", slow: true},
	{name: "freeze-status", execute: "guest-fsfreeze-status"},
	{name: "shutdown", execute: "guest-shutdown", silent: true, args: map[string]any{"mode": "powerdown"}},
}

// Commands returns the names of all commands, in display order.
func Commands() []string {
	var names []string
	for _, c := range commands {
		names = append(names, c.name)
	}
	return names
}

// Check returns ErrCommand if there is no such command.
func Check(name string) error {
	_, err := find(name)
	return err
}

func find(name string) (command, error) {
	i := slices.IndexFunc(commands, func(c command) bool { return c.name == name })
	if i < 0 {
		return command{}, fmt.Errorf("%w: %q; there are %s", ErrCommand, name, strings.Join(Commands(), ", "))
	}
	return commands[i], nil
}

const (
	// FreezeTimeout is how long a freeze or thaw may take. On Windows the agent waits 60 s for the volumes to be
	// frozen, after it has waited for the VSS writers' metadata and preparation without a limit of its own (QEMU,
	// qga/vss-win32/requester.cpp).
	FreezeTimeout = 3 * time.Minute

	syncTimeout    = 5 * time.Second // a live agent responds in milliseconds
	answerTimeout  = 10 * time.Second
	silentTimeout  = 2 * time.Second // to wait for an error
	maxAnswerBytes = 1 << 20
	sentinel       = 0xff // starts the response to guest-sync-delimited; never occurs in UTF-8
)

// Do runs a command on the agent behind the socket at path, and returns its response. Errors wrap ErrNoAgent, ErrAgent
// or ErrCommand.
func Do(ctx context.Context, path, name string) (json.RawMessage, error) {
	c, err := find(name)
	if err != nil {
		return nil, err
	}
	return c.dial(ctx, path)
}

func (c command) dial(ctx context.Context, path string) (json.RawMessage, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, fmt.Errorf("connect to the agent's channel: %w", err)
	}
	return c.do(ctx, conn)
}

// do runs the command over conn, and closes conn.
func (c command) do(ctx context.Context, conn net.Conn) (json.RawMessage, error) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	r := bufio.NewReader(conn)
	if err := syncChannel(conn, r); err != nil {
		return nil, err
	}
	timeout := answerTimeout
	switch {
	case c.silent:
		timeout = silentTimeout
	case c.slow:
		timeout = FreezeTimeout
	}
	_ = conn.SetDeadline(time.Now().Add(timeout))
	if err := send(conn, nil, c.execute, c.args); err != nil {
		return nil, err
	}
	answer, err := receive(r)
	var late net.Error
	if c.silent && (errors.As(err, &late) && late.Timeout() || errors.Is(err, io.EOF)) {
		return json.RawMessage("{}"), nil
	}
	if err != nil {
		return nil, fmt.Errorf("%w: no response to %s: %w", ErrAgent, c.execute, err)
	}
	return answer, nil
}

// syncChannel synchronizes the channel, which may hold leftovers from an earlier client.
func syncChannel(conn net.Conn, r *bufio.Reader) error {
	_ = conn.SetDeadline(time.Now().Add(syncTimeout))
	var b [8]byte
	_, _ = rand.Read(b[:])                              // never returns an error
	id := int64(binary.LittleEndian.Uint64(b[:]) >> 12) // small enough for a JSON number
	if err := send(conn, []byte{sentinel}, "guest-sync-delimited", map[string]any{"id": id}); err != nil {
		return fmt.Errorf("%w (%w)", ErrNoAgent, err)
	}
	for skipped := 0; skipped < maxAnswerBytes; {
		junk, err := r.ReadSlice(sentinel)
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return fmt.Errorf("%w (%w)", ErrNoAgent, err)
		}
		if skipped += len(junk); err != nil {
			continue
		}
		answer, err := receive(r)
		if err != nil {
			return fmt.Errorf("%w (%w)", ErrNoAgent, err)
		}
		var got int64
		if json.Unmarshal(answer, &got) == nil && got == id {
			return nil
		}
	}
	return fmt.Errorf("%w: the channel can't be synchronized", ErrAgent)
}

func send(conn net.Conn, before []byte, execute string, args map[string]any) error {
	request := map[string]any{"execute": execute}
	if args != nil {
		request["arguments"] = args
	}
	b, err := json.Marshal(request)
	if err != nil {
		return err
	}
	if _, err := conn.Write(append(append(before, b...), '\n')); err != nil {
		return fmt.Errorf("write to the agent: %w", err)
	}
	return nil
}

// receive reads one response, which is a JSON object on one line.
func receive(r *bufio.Reader) (json.RawMessage, error) {
	var line []byte
	for {
		part, err := r.ReadSlice('\n')
		if line = append(line, part...); len(line) > maxAnswerBytes {
			return nil, fmt.Errorf("%w: a response of more than %d bytes", ErrAgent, maxAnswerBytes)
		}
		if err == nil {
			break
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return nil, err
		}
	}
	var answer struct {
		Return json.RawMessage `json:"return"`
		Error  *struct {
			Class string `json:"class"`
			Desc  string `json:"desc"`
		} `json:"error"`
	}
	if err := json.Unmarshal(line, &answer); err != nil {
		return nil, fmt.Errorf("%w: a response that is not JSON: %w", ErrAgent, err)
	}
	if answer.Error != nil {
		return nil, fmt.Errorf("%w refuses: %q", ErrAgent, answer.Error.Desc)
	}
	return answer.Return, nil
}
