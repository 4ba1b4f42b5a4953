package e2e

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/tests/loopdev"
	"github.com/pollux-ha/pollux/tools/testbed"
)

const (
	longLinkDelay = 25 * time.Millisecond // each way
	longLinkRate  = 100 << 20             // bytes per second
)

// longLink connects the hosts of the north to the south by tun devices, and delays their packets. It needs no sch_netem.
// The standby disks are kept in memory, because a distant site does not compete for the guests' drive.
func (p *sitePair) longLink() (toSouth *delayLine) {
	p.powerOff(p.south)
	p.must(os.Symlink(loopdev.Tmpfs(p.t, 8<<30), filepath.Join(p.south.Dir, "state", "standby")))
	p.south.start()
	south := p.addTun(p.south, southNumber, 1, 2)
	north := []*os.File{p.addTun(p.north[0], 1, southNumber), p.addTun(p.north[1], 2, southNumber)}
	toSouth = newDelayLine(p.t, func(packet []byte) { _, _ = south.Write(packet) })
	toNorth := newDelayLine(p.t, func(packet []byte) {
		const lastAddressByte = 10 + 19 // of the destination, after the virtio header
		if host := int(packet[lastAddressByte]) - 1; host >= 0 && host < len(north) {
			_, _ = north[host].Write(packet)
		}
	})
	for from, to := range map[*os.File]*delayLine{south: toNorth, north[0]: toSouth, north[1]: toSouth} {
		go to.readFrom(from)
	}
	return toSouth
}

// addTun routes the traffic to some peers through a device with segmentation offload, so that the relay handles few packets.
func (p *sitePair) addTun(h siteHost, own byte, peers ...byte) *os.File {
	tun := &netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: "wan"}, Mode: netlink.TUNTAP_MODE_TUN, Flags: netlink.TUNTAP_NO_PI | netlink.TUNTAP_VNET_HDR, Queues: 1}
	p.must(netlink.LinkAdd(tun))
	p.t.Cleanup(func() { tun.Fds[0].Close() })
	raw, err := tun.Fds[0].SyscallConn()
	p.must(err)
	p.must(raw.Control(func(fd uintptr) {
		p.must(unix.IoctlSetInt(int(fd), unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4))
	}))
	processes, err := h.Processes()
	p.must(err)
	p.must(netlink.LinkSetNsPid(tun, processes[0].PID))
	script := "link set wan txqueuelen 1000 up\n"
	for _, peer := range peers {
		script += fmt.Sprintf("route add %v dev wan src %v\n", testbed.Cluster.Address(peer), testbed.Cluster.Address(own))
	}
	_, err = h.Exec(p.t.Context(), script, "ip", "-batch", "-")
	p.must(err)
	return tun.Fds[0]
}

// delayLine is one direction of a link whose queue holds a round trip's worth of data.
type delayLine struct {
	packets   chan delayedPacket
	buffers   sync.Pool
	delivered atomic.Int64 // bytes

	mu   sync.Mutex
	free time.Time // when the link has sent what is queued
}

type delayedPacket struct {
	buffer *[1<<16 + 64]byte
	bytes  int
	due    time.Time
}

func newDelayLine(t *testing.T, deliver func([]byte)) *delayLine {
	l := &delayLine{packets: make(chan delayedPacket, 1<<16), buffers: sync.Pool{New: func() any { return new([1<<16 + 64]byte) }}}
	go func() {
		for {
			select {
			case p := <-l.packets:
				if wait := time.Until(p.due); wait > 0 {
					time.Sleep(wait + time.Millisecond) // so that it delivers several at once
				}
				deliver(p.buffer[:p.bytes])
				l.delivered.Add(int64(p.bytes))
				l.buffers.Put(p.buffer)
			case <-t.Context().Done():
				return
			}
		}
	}()
	return l
}

func (l *delayLine) readFrom(tun *os.File) {
	for {
		var err error
		p := delayedPacket{buffer: l.buffers.Get().(*[1<<16 + 64]byte)}
		if p.bytes, err = tun.Read(p.buffer[:]); err != nil {
			return
		}
		l.mu.Lock()
		if queued := max(0, time.Until(l.free)); queued < 2*longLinkDelay {
			l.free = time.Now().Add(queued + time.Duration(p.bytes)*time.Second/longLinkRate)
			p.due = l.free.Add(longLinkDelay)
			l.packets <- p
		}
		l.mu.Unlock()
	}
}

// addFilledLedger starts a guest that has data which does not compress, in the half of its disk that LEDGER.SCATTER overwrites.
func (p *sitePair) addFilledLedger(name string, number int, dataBytes int64, hosts string) {
	path := filepath.Join(p.Node("a").Config.GuestDir(name), "disk0.raw")
	p.must(os.MkdirAll(filepath.Dir(path), 0o700))
	f, err := os.Create(path)
	p.must(err)
	defer f.Close()
	_, err = io.CopyBuffer(io.NewOffsetWriter(f, dataBytes), io.LimitReader(rand.NewChaCha8([32]byte{byte(number)}), dataBytes), make([]byte, 1<<20))
	p.must(err)
	p.must(f.Sync())
	p.addLedger(name, number, "--disk", fmt.Sprint("size=", 2*dataBytes), "--hosts", hosts)
	p.ask(number, "SET", "k", "v")
}

// The time from `site takeover` until a guest responds.
func TestBenchSiteStart(t *testing.T) {
	if !benchSession(t) {
		return
	}
	p := newSitePair(t, "")
	sizes := []int64{100 << 20, 20 << 30}
	for n, size := range sizes {
		p.addFilledLedger(fmt.Sprint("g", n), n, size, "a")
	}
	p.link("--rpo", "15s")
	for p.south.oldestStandby("north", len(sizes)).IsZero() { // it takes longer than await allows on a slow disk
		time.Sleep(time.Second)
	}
	p.powerOff(p.north...)
	p.south.run("site", "takeover", "north", "--dry-run") // it waits for an update that is being applied
	p.powerOff(p.south)

	// Each round begins with the south's state of this moment. The disks are moved, and get their modification times back.
	state, saved, modified := filepath.Join(p.south.Dir, "state"), t.TempDir(), map[int]time.Time{}
	standby := func(n int) string { return filepath.Join(state, "standby", "north", fmt.Sprint("g", n), "disk0.raw") }
	aside := func(n int) string { return filepath.Join(saved, fmt.Sprint(n)) }
	for n := range sizes {
		info, err := os.Stat(standby(n))
		p.must(err)
		modified[n] = info.ModTime()
		p.must(os.Rename(standby(n), aside(n)))
	}
	p.must(os.Rename(state, filepath.Join(saved, "state")))
	times := make([][]time.Duration, len(sizes))
	for range benchRuns(t) {
		p.must(exec.Command("cp", "-a", filepath.Join(saved, "state"), state).Run())
		for n := range sizes {
			p.must(cmp.Or(os.Rename(aside(n), standby(n)), os.Chtimes(standby(n), modified[n], modified[n])))
		}
		p.south.start()
		p.insist(p.south, "site", "test", "north", "--dry-run")
		for n := range slices.Backward(sizes) {
			times[n] = append(times[n], timed(func() {
				p.south.run("site", "takeover", "north", "--guest", fmt.Sprint("g", n), "--yes")
				p.ask(n, "GET", "k")
			}))
		}
		p.powerOff(p.south)
		for n := range sizes {
			p.must(os.Rename(filepath.Join(state, "guests", fmt.Sprint("g", n), "disk0.raw"), aside(n)))
		}
		p.must(os.RemoveAll(state))
	}
	t.Logf("RESULT a guest answers after %v with 100 MiB (%v), and after %v with 20 GiB (%v)", median(times[0]), times[0], median(times[1]), times[1])
}

// The first copy over a link with a round trip of 50 ms and 100 MiB/s.
func TestBenchSiteFirstCopy(t *testing.T) {
	if !benchSession(t) {
		return
	}
	const data = 2 << 30
	p := newSitePair(t, "")
	north, south := p.north[0], p.south
	link := p.longLink()
	p.addFilledLedger("g", 0, data, "a")
	measure := func(what string, arrived func() bool, accept []string, send ...string) {
		var rounds, transfers []time.Duration
		for range benchRuns(t) {
			token := filepath.Join(t.TempDir(), "token")
			p.insist(south, append([]string{"site", "accept", "north", "--directory", p.backups, "--quota", "100G", "--token-file", token, "--bridge", "lan=office"}, accept...)...)
			north.run("guest", "stop", "g", "--force", "--yes")
			p.must(os.RemoveAll(filepath.Join(p.Node("a").Config.GuestDir("g"), "disk0.raw"+cbt.Suffix))) // like a guest that was never copied
			north.run("guest", "start", "g")
			unix.Sync()
			var began, ended time.Time
			before := link.delivered.Load()
			rounds = append(rounds, timed(func() {
				north.run(append([]string{"site", "send", "south", "--token-file", token, "--address", southAPI}, send...)...)
				p.await(what, func() bool {
					if sent := link.delivered.Load() - before; began.IsZero() && sent > 1<<20 {
						began = time.Now()
					} else if sent < data {
						ended = time.Now()
					} else {
						time.Sleep(100 * time.Millisecond)
						return arrived()
					}
					return false
				})
			}))
			transfers = append(transfers, ended.Sub(began))
			north.run("site", "remove", "south")
			south.run("site", "remove", "north")
			p.powerOff(south)
			p.must(os.RemoveAll(filepath.Join(south.Dir, "state", "standby", "north")))
			p.must(os.RemoveAll(filepath.Join(p.backups, "north")))
			south.start()
		}
		t.Logf("RESULT %s: %.0f MiB/s on the link (%v), and %.0f MiB/s from the command until it is usable (%v)",
			what, (data>>20)/median(transfers).Seconds(), transfers, (data>>20)/median(rounds).Seconds(), rounds)
	}
	hasStandby := func() bool { return !south.oldestStandby("north", 1).IsZero() }
	measure("standby disks", hasStandby, nil, "--rpo", "15s")
	north.run("backup", "plan", "set", "g", "--to", t.TempDir(), "--when", "daily "+time.Now().Add(12*time.Hour).Format("15:04"))
	north.run("backup", "plan", "run", "g")
	measure("a retained copy", func() bool { c := south.site("north").Copies; return len(c) > 0 && !c[0].Time.IsZero() }, []string{"--standby=false"})
}

// The age of the standby of a protected guest that writes 5 MiB/s over that link, and the cost for its clients.
func TestBenchSiteRPO(t *testing.T) {
	if !benchSession(t) {
		return
	}
	const phase, rounds = 10 * time.Second, 7
	p := newSitePair(t, "")
	p.longLink()
	p.addFilledLedger("g", 0, 1<<30, "a,b")
	p.insist(p.north[0], "guest", "protect", "g")
	p.link("--rpo", "15s")
	p.awaitStandbys(1)
	var ages []time.Duration
	load := func(sample bool) (requests float64) {
		client, writer, began := p.dial(0), p.dial(0), time.Now()
		defer client.Close()
		defer writer.Close()
		before, err := writer.Do("LEDGER.SYNCED")
		p.must(err)
		var others sync.WaitGroup
		others.Go(func() {
			for tick := time.Tick(500 * time.Millisecond); time.Since(began) < phase; <-tick {
				now, _ := writer.Do("LEDGER.SYNCED")
				due := int64((time.Since(began)+500*time.Millisecond).Seconds()*80) - (now.Number - before.Number) // blocks of 64 KiB
				_, _ = writer.Do("LEDGER.SCATTER", fmt.Sprint(max(due, 1)))
				if oldest := p.south.oldestStandby("north", 1); sample {
					ages = append(ages, time.Since(oldest))
				}
			}
		})
		for ; time.Since(began) < phase; requests++ {
			_, err := client.Do("INCR", "n")
			p.must(err)
		}
		others.Wait()
		after, err := writer.Do("LEDGER.SYNCED")
		p.must(err)
		t.Logf("sending %t: %.0f requests/s, %.1f MiB/s of writes", sample, requests/phase.Seconds(), float64(after.Number-before.Number)/16/time.Since(began).Seconds())
		return requests
	}
	var ratios []float64
	for range rounds {
		p.north[0].run("site", "send", "south", "--rpo", "0")
		without := load(false)
		p.north[0].run("site", "send", "south", "--rpo", "15s")
		p.awaitStandbys(1)
		ratios = append(ratios, load(true)/without)
	}
	slices.Sort(ages)
	slices.Sort(ratios)
	t.Logf("RESULT the standby is %v old at the 95th percentile of %d samples, and at most %v; the guest keeps %.2f of its request rate (%.2f)",
		ages[len(ages)*95/100].Round(100*time.Millisecond), len(ages), ages[len(ages)-1].Round(100*time.Millisecond), ratios[rounds/2], ratios)
}
