package process

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// windowsAgent imitates how QEMU's agent runs reg.exe.
type windowsAgent struct {
	version, exec, outcome string // its answers

	mu             sync.Mutex
	socket         *qga.Socket
	command        []string
	polled, exited bool
}

func (w *windowsAgent) input(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var q struct {
		Execute   string
		Arguments struct {
			ID   int64
			Path string
			Arg  []string
		}
	}
	if err := json.Unmarshal(bytes.TrimPrefix(line, []byte{0xff}), &q); err != nil {
		return 0, err
	}
	answer := `{"return": {"exited": false}}`
	switch q.Execute {
	case "guest-sync-delimited":
		answer = fmt.Sprintf("\xff{\"return\": %d}", q.Arguments.ID)
	case "guest-info":
		answer = fmt.Sprintf(`{"return": {"version": %q}}`, w.version)
	case "guest-exec":
		w.command, answer = append([]string{q.Arguments.Path}, q.Arguments.Arg...), cmp.Or(w.exec, `{"return": {"pid": 7}}`)
	case "guest-exec-status":
		if w.exited, w.polled = w.polled, true; w.exited {
			answer = `{"return": {"exited": true, ` + cmp.Or(w.outcome, `"exitcode": 0`) + `}}`
		}
	}
	w.socket.Output([]byte(answer + "\n"))
	return len(line), nil
}

func TestFreezesOfWindowsAreCopyOnly(t *testing.T) {
	command := []string{"reg.exe", "add", `HKLM\SYSTEM\CurrentControlSet\Services\QEMU Guest Agent VSS Provider`, "/v", "VssOption", "/t", "REG_DWORD", "/d", "5", "/f"}
	for w, advice := range map[*windowsAgent]string{
		{version: "108.0.2"}: "",
		{version: "8.1.0"}:   "",
		{version: "105.0.2"}: "virtio-win 0.1.262",
		{version: "7.2.0"}:   "virtio-win 0.1.262",
		{version: "109.1.0", exec: `{"error": {"class": "CommandNotFound", "desc": "disabled"}}`}: "VssOption to 5",
		{version: "109.1.0", outcome: `"exitcode": 1`}:                                            "VssOption to 5",
		{version: "109.1.0", outcome: `"signal": 5`}:                                              "VssOption to 5",
	} {
		p := &Process{path: t.TempDir() + "/p" + configSuffix, wakeup: make(chan struct{}, 1), exited: make(chan struct{}), status: &ipc.Status{}}
		socket, err := qga.Listen(p.agentSocket(), w.input)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { socket.Close() })
		w.mu.Lock()
		w.socket = socket
		w.mu.Unlock()
		others, _ := frozen(t, p, false)
		_, err = p.freezeWithinOSLimit(t.Context(), 0, func(name string) (json.RawMessage, error) {
			if name == "info" {
				return json.RawMessage(`{"id": "mswindows"}`), nil
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			if advice == "" && (!w.exited || !slices.Equal(w.command, command)) {
				t.Errorf("%s: %s comes before reg.exe has finished: %q", w.version, name, w.command)
			}
			return others(name)
		})
		if err != nil {
			t.Fatal(err)
		}
		var sent, received ipc.Status // as between the process, its daemon and another member
		text, _ := json.Marshal(ipc.Status{Freeze: &ipc.Freeze{Why: "x"}})
		_ = json.Unmarshal(text, &sent)
		text, _ = json.Marshal(p.WithFullBackup(sent))
		_ = json.Unmarshal(text, &received)
		if described := health.Describe(&received); !strings.Contains(described, advice) || advice == "" && described != "" {
			t.Errorf("%s: the status is %q", w.version, described)
		}
	}
}
