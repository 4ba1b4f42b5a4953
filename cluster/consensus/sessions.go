package consensus

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/auth/passwd"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// sessionKind are the documents of sessions, by their ids. A session whose document is gone has ended, and nobody has to remember it: see gone.
const sessionKind = "session"

// postTries is how often a document of a session is posted before it counts as refused.
const postTries = 5

type listed struct {
	sessions.Grant
	// Ended says that it was ended before its time. Until level 3: that is what ends it for members that take a session for good that has no
	// document.
	Ended bool `json:"ended,omitempty"`
	// Means is with what it was begun: another password, or a later user of the name, has ended it.
	Means string `json:"means,omitempty"`
}

// Applied is the index of the last entry that this member has applied.
func (n *Node) Applied() uint64 { return n.fsm.lastApplied() }

// Session opens the session that a user shows. The errors are sessions.ErrSession and sessions.ErrEnded.
func (n *Node) Session(shown string) (*sessions.Session, auth.User, error) {
	return n.judge().Parse(shown, time.Now())
}

func (n *Node) judge() sessions.Judge {
	return sessions.Judge{Open: n.o.Identity.Open, Own: n.owns, Ended: func(id string) bool {
		d := n.Document(sessionKind, id)
		l, err := docstore.Read[listed](d)
		return d.Version != 0 && (err != nil || l.Ended)
	}}
}

// gone reports that a session has no document any more. It may never have had one: its member had no majority when it began. That is believed as
// long as no document of a session was removed since, which the log's order tells, and no clock. The lock of the fsm is held.
func (f *fsm) gone(g sessions.Grant) bool {
	_, there := f.board.Get(sessionKind, g.ID)
	return !there && g.Seen < f.board.LastRemoval(sessionKind)
}

// requiresCode reports whether a user must give a one-time code to get a session. The lock of the fsm is held.
func (f *fsm) requiresCode(u auth.User) bool {
	d, _ := f.board.Get(passwd.Kind, u.Name)
	l, err := docstore.Read[passwd.Login](d)
	return err == nil && l.Of == u.Origin() && len(l.Secret) > 0
}

// owns finds the user whose session has a grant. Where he has a key, he has signed it.
func (n *Node) owns(g sessions.Grant, purpose string, word auth.Signed) (auth.User, error) {
	refuse := func(why string) (auth.User, error) {
		return auth.User{}, fmt.Errorf("%w: %s", auth.ErrToken, why)
	}
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	if n.fsm.gone(g) {
		return refuse("it was ended, or never replicated to the members")
	}
	u, known := n.fsm.access.Users[g.User]
	switch g.Way {
	case sessions.ByToken:
		if n.fsm.requiresCode(u) {
			return refuse("the user must log in with a password and a one-time code")
		}
		return n.fsm.access.Open(purpose, word, time.Now())
	case sessions.ByPassword:
		d, _ := n.fsm.board.Get(passwd.Kind, g.User)
		l, err := docstore.Read[passwd.Login](d)
		switch {
		case !known || err != nil || l.Of != u.Origin():
			return refuse("the user was removed, or no longer has a password")
		case !auth.Signs(l.Key, purpose, word.Body, word.Signature):
			return refuse("the password was changed")
		}
		return u, nil
	case sessions.ByDirectory, sessions.ByProvider:
		if known {
			return refuse("a local user of that name now exists")
		}
		if !auth.ValidName(g.User) || !g.Role.Valid() {
			return refuse("it has no role")
		}
		return auth.User{Name: g.User, Role: g.Role, CreatedUnix: g.Begun}, nil
	}
	return refuse("this member does not support its login method")
}

// ListSession has all members know of a new session, so that it can be seen and ended.
func (n *Node) ListSession(ctx context.Context, g sessions.Grant) error {
	means, _ := n.means(g)
	l := listed{Grant: g, Means: means}
	err := n.postSession(ctx, l, "")
	if err != nil && !errors.Is(err, errdefs.ErrRefused) {
		return err
	}
	n.forgetSessions(ctx)
	if err != nil { // there may be room now
		return n.postSession(ctx, l, "")
	}
	return nil
}

// KeepNewest has only the newest sessions of a user go on.
func (n *Node) KeepNewest(ctx context.Context, user string, most int) error {
	oldest, forgotten := crowd(n.Documents(sessionKind), user, most)
	for _, o := range oldest {
		if err := n.EndSession(ctx, o, ""); err != nil {
			return fmt.Errorf("end the oldest session: %w", err)
		}
	}
	for _, d := range forgotten {
		if err := n.Post(ctx, d, nil, ""); err != nil && !errors.Is(err, errdefs.ErrRefused) { // refused: another login has forgotten it
			return fmt.Errorf("delete an ended session: %w", err)
		}
	}
	return nil
}

// Listed reports that all members know of a session, or will.
func (n *Node) Listed(id string) bool { return n.Document(sessionKind, id).Version != 0 }

// ListLate has all members know of a session that began while there was no majority. errdefs.ErrRefused says that it was ended since, or that
// this can't be ruled out: it is over then.
func (n *Node) ListLate(ctx context.Context, g sessions.Grant) error {
	means, has := n.means(g)
	if !has {
		return fmt.Errorf("%w: user %q was removed since the session began", errdefs.ErrRefused, g.User)
	}
	d := n.Document(sessionKind, g.ID)
	if d.Version != 0 {
		return nil
	}
	d.Seen = g.Seen // the board takes it only if no document of a session was removed since
	return n.Post(ctx, d, listed{Grant: g, Means: means}, "")
}

// EndUnlisted ends all sessions that the members don't know of yet: the removal of a document, of whatever session, does.
func (n *Node) EndUnlisted(ctx context.Context, by string) error {
	mark := sessions.Grant{ID: "unlisted-" + strings.ToLower(rand.Text())}
	if err := n.EndSession(ctx, mark, by); err != nil {
		return err
	}
	return n.Post(ctx, n.Document(sessionKind, mark.ID), nil, by)
}

// EndHidden ends the sessions of those whom the site's directory or single sign-on knows by the name of a user of the cluster. They are good for
// nothing while there is that user, and must not be again once he is removed.
func (n *Node) EndHidden(ctx context.Context, user, by string) error {
	for _, d := range n.Documents(sessionKind) {
		l, err := docstore.Read[listed](d)
		if err != nil || l.Ended || l.User != user || l.Way != sessions.ByDirectory && l.Way != sessions.ByProvider {
			continue
		}
		if err := n.EndSession(ctx, l.Grant, by); err != nil {
			return err
		}
	}
	return nil
}

// postSession has all members know what has become of a session. The board takes no new document from a member that did not know yet that another
// one was removed, and sessions are forgotten with every login: it is tried again.
func (n *Node) postSession(ctx context.Context, l listed, by string) error {
	for tries := postTries; ; tries-- {
		d := n.Document(sessionKind, l.ID)
		if was, err := docstore.Read[listed](d); d.Version != 0 && err == nil && was.Ended {
			return nil
		}
		err := n.Post(ctx, d, l, by)
		if tries <= 1 || !errors.Is(err, errdefs.ErrRefused) {
			return err
		}
	}
}

// Sessions are those that are listed and go on, by id.
func (n *Node) Sessions() (all []sessions.Grant) {
	now := time.Now()
	for _, d := range n.Documents(sessionKind) {
		l, err := docstore.Read[listed](d)
		if err != nil || l.Ended || l.Ends <= now.Unix() {
			continue
		}
		if means, has := n.means(l.Grant); has && means == l.Means {
			all = append(all, l.Grant)
		}
	}
	return all
}

// means marks with what a user logs in, in the way of a session, by now. False: he can't.
func (n *Node) means(g sessions.Grant) (mark string, has bool) {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	u, known := n.fsm.access.Users[g.User]
	switch g.Way {
	case sessions.ByToken:
		return u.Origin(), known && !n.fsm.requiresCode(u)
	case sessions.ByPassword:
		d, _ := n.fsm.board.Get(passwd.Kind, g.User)
		l, err := docstore.Read[passwd.Login](d)
		return hex.EncodeToString(l.Key), known && err == nil && l.Of == u.Origin()
	}
	return "", !known
}

// EndSession has all members refuse a session.
func (n *Node) EndSession(ctx context.Context, g sessions.Grant, by string) error {
	return n.postSession(ctx, listed{Grant: g, Ended: true}, by)
}

const (
	// endedKept is how many documents stay of each user that only say that a session was ended. Until level 3: members may go by them.
	endedKept = 32
	// Where the list is longer than crowded, each user has fewer places in it: there is room for those who log in next.
	crowded, crowdedKept = 3072, 4
	// sessionsKept is how many documents of sessions there may be before those go that only say that a session was ended.
	sessionsKept = 2048
	// Until level 3: endedFor is after what time a session that was ended is good nowhere, even at such members, if none was cut off.
	endedFor = sessions.Idle + 10*time.Minute
	// lateKept is how many of those documents stay that seem to be over by themselves. A clock may be wrong.
	lateKept = 64
	// forgetAtOnce bounds what a login waits for.
	forgetAtOnce = 16
)

// crowd finds which sessions of a user are too many, and which documents only say that one of his was ended, and are. The log's order says which
// are the oldest ones. So nobody fills the list but his own part of it.
func crowd(all []docstore.Document, user string, most int) (oldest []sessions.Grant, forgotten []docstore.Document) {
	kept := endedKept
	if len(all) > crowded {
		most, kept = min(most, crowdedKept), crowdedKept
	}
	slices.SortFunc(all, func(a, b docstore.Document) int { return cmp.Compare(a.Version, b.Version) })
	for _, d := range all {
		l, err := docstore.Read[listed](d)
		switch {
		case err != nil || l.User != user:
		case l.Ended:
			forgotten = append(forgotten, d)
		default:
			oldest = append(oldest, l.Grant)
		}
	}
	oldest = oldest[:max(len(oldest)-most, 0)]
	forgotten = forgotten[:max(len(forgotten)-kept, 0)]
	return oldest[:min(len(oldest), forgetAtOnce)], forgotten[:min(len(forgotten), forgetAtOnce)]
}

// forgetSessions removes what tells of sessions that are over. Each member does so for those that it has granted, as they end by its clock, and for
// those of members that have left: a wrong clock ends nobody's session elsewhere.
func (n *Node) forgetSessions(ctx context.Context) {
	others := map[string]bool{}
	for _, m := range n.Members() {
		others[m.Name] = m.Name != n.o.Identity.Name()
	}
	own := slices.DeleteFunc(n.Documents(sessionKind), func(d docstore.Document) bool {
		l, err := docstore.Read[listed](d)
		return err == nil && others[l.At]
	})
	for _, d := range overSessions(own, time.Now()) {
		if err := n.Post(ctx, d, nil, ""); err != nil {
			n.log.Debug("delete an expired session; the next login retries", zap.Error(err))
			return
		}
	}
}

// overSessions finds the documents that can go, and that need to.
func overSessions(all []docstore.Document, now time.Time) []docstore.Document {
	var over, late, ended []docstore.Document
	for _, d := range all {
		l, err := docstore.Read[listed](d)
		switch {
		case err != nil || !l.Ended && l.Ends < now.Unix():
			over = append(over, d)
		case l.Ended && l.Ends < now.Unix():
			late = append(late, d)
		case l.Ended && d.AtUnix < now.Add(-endedFor).Unix():
			ended = append(ended, d)
		}
	}
	oldest := func(some []docstore.Document, most int) []docstore.Document {
		slices.SortFunc(some, func(a, b docstore.Document) int { return cmp.Compare(a.AtUnix, b.AtUnix) })
		return some[:min(max(most, 0), len(some))]
	}
	over = append(over, oldest(late, len(late)-lateKept)...)
	over = append(over, oldest(ended, len(all)-len(over)-sessionsKept)...)
	return over[:min(forgetAtOnce, len(over))]
}
