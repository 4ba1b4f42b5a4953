package web

import (
	"cmp"
	"fmt"
	"html/template"
	"net/url"
	"slices"
	"strings"
	"time"

	"rsc.io/qr"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// ownSession is a session of the current user.
type ownSession struct {
	console.UserSession
	This bool
}

// accountBody is the data of the user's account page.
type accountBody struct {
	Name, Role             string
	Password, Codes, Token bool // the user's login methods
	Elsewhere              bool // managed by the directory or single sign-on
	Expires, FormerUntil   time.Time
	Ended                  bool
	Sessions               []ownSession
}

func viewAccount(v *pageRequest) (*view, error) {
	var a console.Account
	if err := v.get("/session/account", &a); err != nil {
		return nil, err
	}
	b := &accountBody{Name: v.who.Name, Role: v.who.Role, Elsewhere: a.User == nil}
	if u := a.User; u != nil {
		b.Password, b.Codes = slices.Contains(u.Logins, console.LoginPassword), slices.Contains(u.Logins, console.LoginCode)
		b.Token = slices.Contains(u.Logins, console.LoginToken)
		b.Expires, b.FormerUntil = u.Expires, u.FormerUntil
		b.Ended = !u.Expires.IsZero() && u.Expires.Before(time.Now())
	}
	for _, s := range a.Sessions {
		b.Sessions = append(b.Sessions, ownSession{s, s.ID == a.Session})
	}
	slices.SortFunc(b.Sessions, func(x, y ownSession) int { return cmp.Or(b2i(y.This)-b2i(x.This), y.Begun.Compare(x.Begun)) })
	o := &view{Heading: "Your account: " + v.who.Name, Body: b}
	switch {
	case b.Elsewhere:
		o.Lead = "Your password is managed by your site's directory or single sign-on. Change it there."
	case b.Codes:
		o.Lead = "You log in with a password and a one-time code."
	case b.Password:
		o.Lead = "You log in with a password only. Enable one-time codes in case it is compromised."
	default:
		o.Lead = "You log in with a token. An administrator can set a password for you, under Users."
	}
	return o, nil
}

var errPasswordsDiffer = wrongField("again", console.CodeInvalid, "the new passwords do not match; nothing was changed")

// changePassword changes the user's password. All sessions end, and this browser gets a new one.
func changePassword(v *pageRequest, q url.Values) (string, *view, error) {
	if q.Get("new") != q.Get("again") {
		return "", nil, errPasswordsDiffer
	}
	var s console.LoggedIn
	body := console.ChangePasswordRequest{Password: q.Get("password"), Code: q.Get("code"), New: q.Get("new")}
	if err := v.run(api.ChangePassword.Request("", body), &s); err != nil {
		return "", nil, err
	}
	if s.Token != "" {
		v.header.Del("Set-Cookie")
		api.SetSessionCookie(v.header, s.Token)
	}
	return "/account", nil, nil
}

// codesBody is a new secret for the user's authenticator app.
type codesBody struct {
	console.OwnCodes
	Has     bool // codes are already enabled
	Wrong   string
	WrongAt string // the field that Wrong is about, if any
}

// Groups returns the secret in groups of four characters, for typing.
func (b codesBody) Groups() string {
	var all []string
	for part := range slices.Chunk([]byte(b.Secret), 4) {
		all = append(all, string(part))
	}
	return strings.Join(all, " ")
}

// qrCode draws a secret as a QR code, dark on light whatever the page's colours.
func qrCode(uri string) template.HTML {
	const margin = 4 // the quiet zone that scanners need
	c, err := qr.Encode(uri, qr.M)
	if err != nil {
		return "" // the page also shows the secret as text
	}
	var path strings.Builder
	for y := range c.Size {
		for x := range c.Size {
			if c.Black(x, y) {
				fmt.Fprintf(&path, "M%d %dh1v1h-1z", x+margin, y+margin)
			}
		}
	}
	size := c.Size + 2*margin
	return template.HTML(fmt.Sprintf(`<svg class="code" role="img" aria-label="QR code with the key" viewBox="0 0 %d %d" shape-rendering="crispEdges"><path fill="#fff" d="M0 0h%dv%dH0z"/><path fill="#000" d="%s"/></svg>`, size, size, size, size, path.String()))
}

func codesView(c console.OwnCodes, has bool, failed error) *view {
	b := codesBody{OwnCodes: c, Has: has}
	o := &view{Heading: "One-time codes", Lead: "Scan this with an authenticator app, or enter the key manually. Then enter a code to enable one-time codes.", Body: &b}
	if failed != nil {
		e := asError(failed)
		b.Wrong, b.WrongAt, o.status = errorSentence(e), e.Field, e.Code.HTTPStatus()
	}
	return o
}

// viewCodes shows a new secret. Nothing changes until the user enters a code generated from it.
func viewCodes(v *pageRequest) (*view, error) {
	var a console.Account
	if err := v.get("/session/account", &a); err != nil {
		return nil, err
	}
	var c console.OwnCodes
	if err := v.run(api.SetOwnCodes.Request("", console.OwnCodesRequest{}), &c); err != nil {
		return nil, err
	}
	o := codesView(c, a.User != nil && slices.Contains(a.User.Logins, console.LoginCode), nil)
	if v.who.NeedsCodes {
		o.Heading, o.Tone = "This cluster requires one-time codes", toneWarning
	}
	return o, nil
}

func switchCodesOn(v *pageRequest, q url.Values) (string, *view, error) {
	body := console.OwnCodesRequest{Password: q.Get("password"), Code: q.Get("code"), Secret: q.Get("secret"), First: q.Get("first")}
	if err := v.run(api.SetOwnCodes.Request("", body), nil); err != nil {
		return "", codesView(console.OwnCodes{Secret: body.Secret, URI: q.Get("uri")}, q.Get("has") != "", err), nil
	}
	return "/account", nil, nil
}

func switchCodesOff(v *pageRequest, q url.Values) (string, *view, error) {
	body := console.OwnCodesRequest{Off: true, Password: q.Get("password"), Code: q.Get("code")}
	return "/account", nil, v.run(api.SetOwnCodes.Request("", body), nil)
}

// endSession ends one of the user's sessions, such as one left open elsewhere.
func endSession(v *pageRequest, q url.Values) (string, *view, error) {
	if q.Get("session") == "" {
		return "", nil, console.Errorf(console.CodeInvalid, "no session specified")
	}
	return "/account", nil, v.run(api.EndOwnSessions.Request("", console.EndSessionsRequest{Session: q.Get("session")}), nil)
}
