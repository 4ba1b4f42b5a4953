package bulk

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/procfs"
)

// qemu is a stopped QEMU with its monitor.
type qemu struct {
	b   *testing.B
	pid int
	in  *json.Encoder
	out *json.Decoder
}

type migration struct {
	Status  string
	Error   string                  `json:"error-desc"`
	Address []struct{ Port string } `json:"socket-address"`
}

func startQEMU(b *testing.B, dir, side string, args ...string) *qemu {
	cmd := exec.CommandContext(b.Context(), "qemu-system-x86_64", append(args, "-S", "-nodefaults", "-display", "none", "-qmp", "stdio",
		"-machine", "pc,memory-backend=ram", "-object", fmt.Sprintf("tls-creds-psk,id=tls,dir=%s,endpoint=%s", dir, side))...)
	q := &qemu{b: b, in: json.NewEncoder(must(cmd.StdinPipe())), out: json.NewDecoder(must(cmd.StdoutPipe()))}
	if err := cmd.Start(); err != nil {
		b.Skipf("install qemu-system-x86: %v", err)
	}
	b.Cleanup(func() { _ = cmd.Wait() })
	q.pid = cmd.Process.Pid
	q.call("qmp_capabilities", "")
	q.call("migrate-set-capabilities", `"capabilities": [{"capability": "multifd", "state": true}]`)
	q.call("migrate-set-parameters", fmt.Sprintf(`"tls-creds": "tls", "multifd-channels": %d, "max-bandwidth": %d`, lanes, 1024*GiB))
	return q
}

func (q *qemu) call(command, arguments string) migration {
	must(0, q.in.Encode(json.RawMessage(fmt.Sprintf(`{"execute": %q, "arguments": {%s}}`, command, arguments))))
	for {
		var reply struct {
			Return *migration
			Error  json.RawMessage
		}
		if err := q.out.Decode(&reply); err != nil || reply.Error != nil {
			q.b.Fatalf("%s: %s %v", command, reply.Error, err)
		}
		if reply.Return != nil {
			return *reply.Return
		}
	}
}

func (q *qemu) cpuSeconds() float64 { return must(must(procfs.NewProc(q.pid)).Stat()).CPUTime() }

// multifd migrates as much memory as memory-sync copies, over as many TLS connections. Its ceiling assumes that they share all work evenly.
func multifd(b *testing.B) cost {
	dir, memory := b.TempDir(), make([]byte, payload)
	rand.Read(memory)
	must(0, os.WriteFile(filepath.Join(dir, "keys.psk"), fmt.Appendf(nil, "qemu:%x\n", memory[:32]), 0o600))
	must(0, os.WriteFile(filepath.Join(dir, "ram"), memory, 0o600))
	from := startQEMU(b, dir, "client", "-object", fmt.Sprintf("memory-backend-file,id=ram,size=%d,prealloc=on,mem-path=%s/ram", payload, dir))
	to := startQEMU(b, dir, "server", "-object", fmt.Sprintf("memory-backend-memfd,id=ram,size=%d", payload), "-incoming", "defer")
	to.call("migrate-incoming", `"uri": "tcp:127.0.0.1:0"`)
	send, receive, start := from.cpuSeconds(), to.cpuSeconds(), time.Now()
	from.call("migrate", fmt.Sprintf(`"uri": "tcp:127.0.0.1:%s"`, to.call("query-migrate", "").Address[0].Port))
	for m := (migration{}); m.Status != "completed"; time.Sleep(50 * time.Millisecond) {
		if m = from.call("query-migrate", ""); m.Status == "failed" {
			b.Fatal(m.Error)
		}
	}
	send, receive = (from.cpuSeconds()-send)/gib, (to.cpuSeconds()-receive)/gib
	c := cost{total: send + receive, stages: map[string]float64{"send": send / lanes, "receive": receive / lanes}}
	c.report(b, time.Since(start))
	return c
}
