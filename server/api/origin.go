package api

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	forwardedFor = "X-Forwarded-For"
	// noLogin is the loginuid of a process that does not descend from a login.
	noLogin = "4294967295"
	// maxActorBytes limits the name that a caller on the Unix socket gives, where no operation has validated it.
	maxActorBytes = 200
)

// originOf returns where a request came from.
func originOf(r *http.Request) (o origin.Origin) {
	switch c := console.Origin(r.Context()).(type) {
	case *net.UnixConn:
		o.Address = origin.Socket
		o.UID, o.LoginUID = peerOf(c)
	case console.Visitor:
		o.Address, o.ForwardedFor = c.RemoteAddr().String(), forwarded(r)
		if at, err := netip.ParseAddrPort(o.Address); err == nil {
			o.Address = at.Addr().Unmap().String()
		}
	}
	if s, has := sessionOf(r); has {
		o.Session = s.ID
	}
	return o
}

// forwarded returns the address that the last proxy added to X-Forwarded-For. Earlier ones are controlled by the
// client.
func forwarded(r *http.Request) string {
	all := strings.Join(r.Header.Values(forwardedFor), ",")
	last := strings.TrimSpace(all[strings.LastIndexByte(all, ',')+1:])
	if at, err := netip.ParseAddrPort(last); err == nil {
		return at.Addr().WithZone("").String()
	}
	if at, err := netip.ParseAddr(last); err == nil {
		return at.WithZone("").String()
	}
	return ""
}

// peerOf returns the UID and login UID of the socket's peer.
func peerOf(c *net.UnixConn) (uid, login string) {
	raw, err := c.SyscallConn()
	if err != nil {
		return "", ""
	}
	var peer *unix.Ucred
	if raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }) != nil || err != nil {
		return "", ""
	}
	if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", peer.Pid)); err == nil && string(b) != noLogin {
		login = string(b)
	}
	return strconv.FormatUint(uint64(peer.Uid), 10), login
}

// actorOf returns the caller's name for the event log.
func actorOf(r *http.Request) string {
	if a := attemptOf(r); a != nil && a.actor != "" {
		return a.actor
	}
	var claim struct{ Operator string }
	claim.Operator, _ = url.QueryUnescape(r.Header.Get(console.OperatorHeader))
	if setOperator(r, &claim) != nil {
		claim.Operator = ""
	}
	return operations.Name(textfmt.Short(claim.Operator, maxActorBytes))
}
