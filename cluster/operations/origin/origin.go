// Package origin describes where a request came from. The origin travels with an operation in its context, also to
// other members, so that every record of the operation has it.
package origin

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Socket is the address of a client on a member's Unix socket.
const Socket = "socket"

// maxTextBytes limits each text of an origin, because a caller or another member chooses some of them.
const maxTextBytes = 200

// Origin is what the member that received a request knows about its sender, apart from the name.
type Origin struct {
	// OperationID is the ID that links the records of one operation in the logs of all members. It is empty if the request is
	// not an operation.
	OperationID string
	Address     string // an IP address, or Socket
	// ForwardedFor is the client on whose behalf the sender claims to act, as a proxy does. It is unverified.
	ForwardedFor string
	Session      string // empty if a token or no credential was presented
	// UID is the user ID of the process on the socket, and LoginUID the one that its user logged in with, which sudo
	// does not change. Both are decimal, or empty if unknown.
	UID, LoginUID string
}

// NewOperationID returns a random ID for an operation.
func NewOperationID() string {
	var b [8]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

type key struct{}

// With returns a context that carries an origin.
func With(ctx context.Context, o Origin) context.Context { return context.WithValue(ctx, key{}, o) }

// Of returns the origin that a context carries, or the zero value.
func Of(ctx context.Context) Origin {
	o, _ := ctx.Value(key{}).(Origin)
	return o
}

// fields returns the texts of an origin, by their names in events and between members.
func (o *Origin) fields() map[string]*string {
	return map[string]*string{"order_id": &o.OperationID, "address": &o.Address, "forwarded_for": &o.ForwardedFor, "session": &o.Session, "uid": &o.UID, "login_uid": &o.LoginUID}
}

// AddTo adds the origin to an event's detail. If the detail already names a session, as for an operation that ends one,
// the sender's is stored as own_session.
func (o Origin) AddTo(detail map[string]any) {
	for name, text := range o.fields() {
		switch id, err := strconv.ParseUint(*text, 10, 32); {
		case *text == "":
		case strings.HasSuffix(name, "uid") && err == nil:
			detail[name] = id
		case name == "session" && detail[name] != nil && detail[name] != *text:
			detail["own_session"] = *text
		default:
			detail[name] = textfmt.Short(*text, maxTextBytes)
		}
	}
}

// Encode returns the origin as a header for a call between members.
func (o Origin) Encode() string {
	v := url.Values{}
	for name, text := range o.fields() {
		if *text != "" {
			v.Set(name, textfmt.Short(*text, maxTextBytes))
		}
	}
	return v.Encode()
}

// Decode parses as much of such a header as it can.
func Decode(header string) (o Origin) {
	v, _ := url.ParseQuery(header)
	for name, text := range o.fields() {
		*text = textfmt.Short(v.Get(name), maxTextBytes)
	}
	return o
}
