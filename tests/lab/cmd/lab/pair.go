package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

const pairHelp = `input:   a COMMAND    a shell command on host a (or b)
         cut a        pull the plug of host a        on a   switch it on again
         slow a 5     its disk takes 5 writes a second; 0: as many as it can
         swap a milan    it becomes a host with another CPU: amd, milan or dhyana
         status       the cluster, as the witness knows it
         end`

// runPair sets up two hosts and a witness and accepts commands.
func runPair(ctx context.Context) error {
	l, err := lab.Open(ctx, lab.Options{RealTime: true}, logf)
	if err != nil {
		return err
	}
	defer l.Close()
	c, err := l.Cluster(ctx)
	if err != nil {
		return err
	}
	logf("consoles and logs are in %s\n%s", l.Dir, pairHelp)
	lines := make(chan string)
	go func() {
		defer close(lines)
		for in := bufio.NewScanner(os.Stdin); in.Scan(); {
			lines <- in.Text()
		}
	}()
	for {
		var line string
		select {
		case <-ctx.Done():
			return nil
		case l, ok := <-lines:
			if !ok {
				return nil
			}
			line = strings.TrimSpace(l)
		}
		word, rest, _ := strings.Cut(line, " ")
		var err error
		switch word {
		case "":
		case "end":
			return nil
		case "status":
			s, e := c.ClusterStatus(ctx)
			if err = e; err == nil {
				for _, m := range s.Members {
					logf("%s %s %s", m.Role, m.Name, m.State)
				}
				for _, g := range s.Guests {
					logf("guest %s: %s %s, primary %s, replica %s, term %d", g.Name, g.State, g.Detail, g.Primary, g.Replica, g.Term)
				}
			}
		case "cut":
			err = withHost(l, rest, func(h *lab.Host) error { return h.PowerCut() })
		case "on":
			err = withHost(l, rest, func(h *lab.Host) error { return h.PowerOn(ctx) })
		case "slow":
			name, number, _ := strings.Cut(rest, " ")
			var writes int
			if writes, err = strconv.Atoi(number); err == nil {
				err = withHost(l, name, func(h *lab.Host) error { return h.SlowDisk(writes) })
			}
		case "swap":
			name, cpuName, _ := strings.Cut(rest, " ")
			err = withHost(l, name, func(h *lab.Host) error {
				if err := h.PowerOff(ctx); err != nil {
					return err
				}
				return errors.Join(h.Replace(ctx, lab.CPU(cpuName)), h.PowerOn(ctx))
			})
		default:
			err = withHost(l, word, func(h *lab.Host) error {
				ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
				defer cancel()
				return h.Run(ctx, emulator.Command{Argv: []string{"sh", "-c", rest}, Stdout: os.Stdout, Stderr: os.Stderr})
			})
		}
		if err != nil {
			logf("%v", err)
		}
	}
}

func withHost(l *lab.Lab, name string, f func(*lab.Host) error) error {
	for _, h := range l.Hosts() {
		if h.Name == name {
			return f(h)
		}
	}
	return fmt.Errorf("%q is neither a command nor a host\n%s", name, pairHelp)
}
