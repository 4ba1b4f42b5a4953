// Package gossip tracks which members are alive, using SWIM (memberlist). It makes no decisions. It only feeds status,
// alarms and the choice of which member to query first.
package gossip

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"
	"golang.org/x/sync/singleflight"
)

// Meta is the metadata that a member sends with every membership message. It is limited to 512 bytes.
type Meta struct {
	Role           string `json:"r"`
	Version        string `json:"v,omitempty"`
	ClusterAddress string `json:"c"`
	Cluster        string `json:"i"` // the cluster's id
	// Leaving announces a graceful shutdown, which memberlist does not distinguish from a failure.
	Leaving bool `json:"l,omitempty"`
}

// State is how gossip sees a member.
type State string

const (
	Alive   State = "alive"
	Gone    State = "gone" // it stopped responding
	Left    State = "left" // it shut down gracefully
	Unknown State = "unknown"
)

// Member is a member as gossip sees it.
type Member struct {
	Name    string
	Address string // gossip address
	State   State
	Meta    Meta
	Since   time.Time
}

// Options configures Open.
type Options struct {
	Name    string
	Address string // host:port, UDP and TCP
	Key     []byte // initial AES-256 key
	Meta    Meta
	// Changed is called for every change of a member. It must not block.
	Changed func(Member)
	Log     *zap.Logger
}

// List is this member's view of the membership.
type List struct {
	o    Options
	list *memberlist.Memberlist
	ring *memberlist.Keyring
	meta []byte

	linkTest singleflight.Group

	mu    sync.Mutex
	known map[string]Member
}

// Open starts gossip. Call Join to find the other members.
func Open(o Options) (*List, error) {
	host, portText, err := net.SplitHostPort(o.Address)
	if err != nil {
		return nil, fmt.Errorf("gossip_address: %w", err)
	}
	port, err := strconv.Atoi(portText)
	if err != nil {
		return nil, fmt.Errorf("gossip_address: %w", err)
	}
	l := &List{o: o, known: map[string]Member{}}
	if l.meta, err = json.Marshal(o.Meta); err != nil {
		return nil, fmt.Errorf("encode this member's metadata: %w", err)
	}
	if len(l.meta) > memberlist.MetaMaxSize {
		return nil, fmt.Errorf("this member's metadata has %d bytes; the limit is %d", len(l.meta), memberlist.MetaMaxSize)
	}
	c := memberlist.DefaultLANConfig()
	c.Name = o.Name
	c.BindAddr, c.BindPort = host, port
	c.AdvertiseAddr, c.AdvertisePort = host, port
	if l.ring, err = memberlist.NewKeyring(nil, o.Key); err != nil {
		return nil, fmt.Errorf("the gossip key: %w", err)
	}
	c.Keyring = l.ring
	// Compression would cost time on every message, and a small cluster's messages are short. Compressed messages from
	// others are still accepted.
	c.EnableCompression = false
	c.Delegate, c.Events = l, l
	c.DeadNodeReclaimTime = 10 * time.Second // a member may come back with another address
	c.Logger = log.New(&zapWriter{o.Log.Named("gossip")}, "", 0)
	t, err := newTransport(&memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: port, Logger: c.Logger})
	if err == nil {
		c.Transport = t
		if l.list, err = memberlist.Create(c); err != nil {
			err = errors.Join(err, t.Shutdown())
		}
	}
	if errors.Is(err, syscall.EADDRINUSE) || err != nil && strings.Contains(err.Error(), "address already in use") {
		return nil, fmt.Errorf("gossip_address %s is in use: another Pollux daemon runs here, or another program has the port", o.Address)
	}
	if err != nil {
		return nil, fmt.Errorf("open gossip_address %s: %w", o.Address, err)
	}
	return l, nil
}

// Join contacts the members at the given addresses. It succeeds if any of them responds.
func (l *List) Join(addresses []string) error {
	others := slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return a == l.o.Address })
	if len(others) == 0 {
		return nil
	}
	if _, err := l.list.Join(others); err != nil {
		return fmt.Errorf("find the other members: %w", err)
	}
	return nil
}

// Members returns all members ever seen, including this one, sorted by name.
func (l *List) Members() []Member {
	l.mu.Lock()
	all := make([]Member, 0, len(l.known))
	for _, m := range l.known {
		all = append(all, m)
	}
	l.mu.Unlock()
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// State returns a member's state.
func (l *List) State(name string) State {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m, known := l.known[name]; known {
		return m.State
	}
	return Unknown
}

// Close leaves the cluster gracefully and shuts down.
func (l *List) Close() error {
	meta := l.o.Meta
	meta.Leaving = true
	if b, err := json.Marshal(meta); err == nil {
		l.mu.Lock()
		l.meta = b
		l.mu.Unlock()
		_ = l.list.UpdateNode(time.Second) // fails if no other member is up
	}
	leave := l.list.Leave(time.Second)
	return errors.Join(leave, l.list.Shutdown())
}

func (l *List) note(n *memberlist.Node, s State) {
	m := Member{Name: n.Name, Address: n.Address(), State: s, Since: time.Now()}
	_ = json.Unmarshal(n.Meta, &m.Meta) // another version may send different metadata
	l.mu.Lock()
	l.known[n.Name] = m
	l.mu.Unlock()
	if l.o.Changed != nil {
		l.o.Changed(m)
	}
}

// NotifyJoin, NotifyLeave and NotifyUpdate implement memberlist.EventDelegate.
func (l *List) NotifyJoin(n *memberlist.Node)   { l.note(n, Alive) }
func (l *List) NotifyUpdate(n *memberlist.Node) { l.note(n, Alive) }
func (l *List) NotifyLeave(n *memberlist.Node) {
	var m Meta
	if json.Unmarshal(n.Meta, &m) == nil && m.Leaving {
		l.note(n, Left)
		return
	}
	l.note(n, Gone)
}

// NodeMeta and the following methods implement memberlist.Delegate. Only metadata is gossiped.
func (l *List) NodeMeta(int) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.meta
}
func (l *List) NotifyMsg([]byte)                {}
func (l *List) GetBroadcasts(int, int) [][]byte { return nil }
func (l *List) LocalState(bool) []byte          { return nil }
func (l *List) MergeRemoteState([]byte, bool)   {}

// zapWriter forwards memberlist's log lines, such as "[WARN] memberlist: ...", to zap.
type zapWriter struct{ log *zap.Logger }

var _ io.Writer = (*zapWriter)(nil)

func (w *zapWriter) Write(b []byte) (int, error) {
	line := strings.TrimSpace(string(b))
	level, text, ok := strings.Cut(line, " ")
	if !ok {
		level, text = "", line
	}
	text = strings.TrimPrefix(text, "memberlist: ")
	switch level {
	case "[ERR]", "[ERROR]":
		w.log.Info(text)
	default:
		w.log.Debug(text)
	}
	return len(b), nil
}
