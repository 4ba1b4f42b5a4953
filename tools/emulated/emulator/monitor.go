package emulator

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// monitor is a connection to a machine's QEMU Machine Protocol: a stream of JSON documents that starts with a greeting.
type monitor struct {
	mu      sync.Mutex
	conn    net.Conn
	in      *json.Decoder
	greeted bool
}

// monitorTimeout bounds one QMP command, which normally completes at once.
const monitorTimeout = 30 * time.Second

func newMonitor(conn net.Conn) *monitor { return &monitor{conn: conn, in: json.NewDecoder(conn)} }

// slowDisk limits a disk's writes per second. Excess writes are queued, and flushes wait for them.
func (m *monitor) slowDisk(disk, writes int) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.greeted {
		if err := m.execute("qmp_capabilities", nil); err != nil {
			return err
		}
		m.greeted = true
	}
	return m.execute("block_set_io_throttle", map[string]any{
		"device": fmt.Sprintf("disk%d", disk), "iops_wr": writes, "iops": 0, "iops_rd": 0, "bps": 0, "bps_rd": 0, "bps_wr": 0,
	})
}

func (m *monitor) execute(command string, arguments map[string]any) error {
	if err := m.conn.SetDeadline(time.Now().Add(monitorTimeout)); err != nil {
		return err
	}
	request := map[string]any{"execute": command}
	if arguments != nil {
		request["arguments"] = arguments
	}
	if err := json.NewEncoder(m.conn).Encode(request); err != nil {
		return err
	}
	for {
		var answer struct {
			Return json.RawMessage `json:"return"`
			Error  *struct {
				Description string `json:"desc"`
			} `json:"error"`
		}
		if err := m.in.Decode(&answer); err != nil {
			return err
		}
		switch {
		case answer.Error != nil:
			return errors.New(answer.Error.Description)
		case answer.Return != nil:
			return nil
		} // otherwise it is the greeting or an event
	}
}
