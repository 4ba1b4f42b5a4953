// Package origin is where a request has come from. It goes along with an order in its context, also to other members, so that every record of
// the order has it.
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

// Socket is the address of whoever asks at a member's Unix socket.
const Socket = "socket"

// textBytes bounds each text of an origin: a caller or another member chooses some of them.
const textBytes = 200

// Origin is what the member that got a request knows of its sender, beside his name.
type Origin struct {
	// Order joins the records of one order in the logs of all members; empty: the request is no order.
	Order   string
	Address string // an IP address, or Socket
	// ForwardedFor is whom the sender says that it asks for, as a proxy does. Nobody has checked that.
	ForwardedFor string
	Session      string // empty: a token was shown, or nothing
	// UID is the user ID of the process at the socket, and LoginUID the one that its user has logged in with, which sudo does not change. Both
	// are in digits; empty: not known.
	UID, LoginUID string
}

// NewOrder draws the identity of an order.
func NewOrder() string {
	var b [8]byte
	rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

type key struct{}

// With has a context carry an origin.
func With(ctx context.Context, o Origin) context.Context { return context.WithValue(ctx, key{}, o) }

// Of is the origin that a context carries, or the zero one.
func Of(ctx context.Context) Origin {
	o, _ := ctx.Value(key{}).(Origin)
	return o
}

// fields are the texts of an origin, by their names in an event and between members.
func (o *Origin) fields() map[string]*string {
	return map[string]*string{"order_id": &o.Order, "address": &o.Address, "forwarded_for": &o.ForwardedFor, "session": &o.Session, "uid": &o.UID, "login_uid": &o.LoginUID}
}

// Tell adds the origin to an event's detail. Where that names a session already, as the order to end one does, the sender's is own_session.
func (o Origin) Tell(detail map[string]any) {
	for name, text := range o.fields() {
		switch id, err := strconv.ParseUint(*text, 10, 32); {
		case *text == "":
		case strings.HasSuffix(name, "uid") && err == nil:
			detail[name] = id
		case name == "session" && detail[name] != nil && detail[name] != *text:
			detail["own_session"] = *text
		default:
			detail[name] = textfmt.Short(*text, textBytes)
		}
	}
}

// Encode is the origin as a header of a call between members.
func (o Origin) Encode() string {
	v := url.Values{}
	for name, text := range o.fields() {
		if *text != "" {
			v.Set(name, textfmt.Short(*text, textBytes))
		}
	}
	return v.Encode()
}

// Decode takes what it can read of such a header.
func Decode(header string) (o Origin) {
	v, _ := url.ParseQuery(header)
	for name, text := range o.fields() {
		*text = textfmt.Short(v.Get(name), textBytes)
	}
	return o
}
