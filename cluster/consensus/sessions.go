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

// sessionKind is the document kind for login sessions, which are named by session ID. A session whose document was
// removed has ended, so no record of it needs to be kept: see sessionRemoved.
const sessionKind = "session"

// postTries limits the attempts to write a session's document.
const postTries = 5

type listed struct {
	sessions.Grant
	// Ended is true if the session was ended before it expired. Before level 3: this flag is what ends it on members
	// that accept a session without a document.
	Ended bool `json:"ended,omitempty"`
	// Means identifies the credential that started the session. A password change, or a new user with the same name,
	// ends the session.
	Means string `json:"means,omitempty"`
}

// Applied returns the index of the last entry that this member has applied.
func (n *Node) Applied() uint64 { return n.fsm.lastApplied() }

// Session verifies and decodes the session that a user presents. The errors are sessions.ErrSession and
// sessions.ErrEnded.
func (n *Node) Session(shown string) (*sessions.Session, auth.User, error) {
	return n.judge().Parse(shown, time.Now())
}

func (n *Node) judge() sessions.Verifier {
	return sessions.Verifier{Open: n.o.Identity.Open, VerifyUser: n.owns, Ended: func(id string) bool {
		d := n.Document(sessionKind, id)
		l, err := docstore.Read[listed](d)
		return d.Version != 0 && (err != nil || l.Ended)
	}}
}

// gone reports whether a session's document may have been removed. A session may also never have had a document, if its
// member had no quorum when it began. Such a session is accepted as long as no session document has been removed since,
// which is decided by log order and not by clocks. The caller must hold f.mu.
func (f *fsm) gone(g sessions.Grant) bool {
	_, there := f.documents.Get(sessionKind, g.ID)
	return !there && g.Seen < f.documents.LastRemoval(sessionKind)
}

// requiresCode reports whether a user needs a one-time code to get a session. The caller must hold f.mu.
func (f *fsm) requiresCode(u auth.User) bool {
	d, _ := f.documents.Get(passwd.Kind, u.Name)
	l, err := docstore.Read[passwd.Login](d)
	return err == nil && l.Of == u.Origin() && len(l.Secret) > 0
}

// owns returns the user to whom a session's grant belongs. If the user has a key, it verifies the user's signature.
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
		d, _ := n.fsm.documents.Get(passwd.Kind, g.User)
		l, err := docstore.Read[passwd.Login](d)
		switch {
		case !known || err != nil || l.Of != u.Origin():
			return refuse("the user was removed, or no longer has a password")
		case !auth.VerifySignature(l.Key, purpose, word.Body, word.Signature):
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

// ListSession replicates a new session to all members, so that it can be listed and ended.
func (n *Node) ListSession(ctx context.Context, g sessions.Grant) error {
	means, _ := n.means(g)
	l := listed{Grant: g, Means: means}
	err := n.postSession(ctx, l, "")
	if err != nil && !errors.Is(err, errdefs.ErrRefused) {
		return err
	}
	n.forgetSessions(ctx)
	if err != nil { // the cleanup may have freed space
		return n.postSession(ctx, l, "")
	}
	return nil
}

// LimitSessions ends a user's oldest sessions if there are more than limit.
func (n *Node) KeepNewest(ctx context.Context, user string, most int) error {
	oldest, forgotten := crowd(n.Documents(sessionKind), user, most)
	for _, o := range oldest {
		if err := n.EndSession(ctx, o, ""); err != nil {
			return fmt.Errorf("end the oldest session: %w", err)
		}
	}
	for _, d := range forgotten {
		// ErrRefused means that another login has already removed the document.
		if err := n.Post(ctx, d, nil, ""); err != nil && !errors.Is(err, errdefs.ErrRefused) {
			return fmt.Errorf("delete an ended session: %w", err)
		}
	}
	return nil
}

// Listed reports whether a session has a document, so that all members know of it or will.
func (n *Node) Listed(id string) bool { return n.Document(sessionKind, id).Version != 0 }

// ListLate replicates a session that began while there was no quorum. errdefs.ErrRefused means that the session was
// ended in the meantime, or that this can't be ruled out. The session is over in both cases.
func (n *Node) ListLate(ctx context.Context, g sessions.Grant) error {
	means, has := n.means(g)
	if !has {
		return fmt.Errorf("%w: user %q was removed since the session began", errdefs.ErrRefused, g.User)
	}
	d := n.Document(sessionKind, g.ID)
	if d.Version != 0 {
		return nil
	}
	d.Seen = g.Seen // the store accepts it only if no session document was removed since
	return n.Post(ctx, d, listed{Grant: g, Means: means}, "")
}

// EndUnlisted ends all sessions that have not been replicated yet. Removing any session document has that effect, so it
// writes a dummy and removes it.
func (n *Node) EndUnlisted(ctx context.Context, by string) error {
	mark := sessions.Grant{ID: "unlisted-" + strings.ToLower(rand.Text())}
	if err := n.EndSession(ctx, mark, by); err != nil {
		return err
	}
	return n.Post(ctx, n.Document(sessionKind, mark.ID), nil, by)
}

// EndHidden ends the directory and single sign-on sessions that have the same user name as a local user. They are
// unusable while the local user exists, and must not become valid again when that user is removed.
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

// postSession writes a session's document, with retries. The store rejects a new document from a member that has not
// yet seen the latest removal, and every login may remove expired sessions.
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

// Sessions returns the replicated sessions that are still active, sorted by ID.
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

// means returns an identifier of the user's current credential for the session's login method. has is false if the user
// can no longer log in that way.
func (n *Node) means(g sessions.Grant) (mark string, has bool) {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	u, known := n.fsm.access.Users[g.User]
	switch g.Way {
	case sessions.ByToken:
		return u.Origin(), known && !n.fsm.requiresCode(u)
	case sessions.ByPassword:
		d, _ := n.fsm.documents.Get(passwd.Kind, g.User)
		l, err := docstore.Read[passwd.Login](d)
		return hex.EncodeToString(l.Key), known && err == nil && l.Of == u.Origin()
	}
	return "", !known
}

// EndSession makes all members reject a session.
func (n *Node) EndSession(ctx context.Context, g sessions.Grant, by string) error {
	return n.postSession(ctx, listed{Grant: g, Ended: true}, by)
}

const (
	// endedKept is how many tombstones, the documents of ended sessions, are kept per user. Before level 3: members may
	// rely on them.
	endedKept = 32
	// With more than crowdedThreshold documents, each user may keep only crowdedLimit, which leaves space for new
	// logins.
	crowded, crowdedKept = 3072, 4
	// sessionsKept is the number of session documents above which tombstones are removed.
	sessionsKept = 2048
	// Before level 3: tombstoneLifetime is the time after which an ended session is invalid even on such members,
	// provided that none was partitioned.
	endedFor = sessions.IdleTimeout + 10*time.Minute
	// lateKept is how many tombstones of apparently expired sessions are kept, in case a clock is wrong.
	lateKept = 64
	// forgetAtOnce limits the removals that one login waits for.
	forgetAtOnce = 16
)

// crowd returns a user's excess sessions and excess tombstones, the oldest by log order. This keeps one user from
// filling more than their share of the list.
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

// forgetSessions removes the documents of sessions that are over. Each member handles the sessions that it granted,
// which expire by its clock, and those of members that have left. So a wrong clock can't end sessions on other members.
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

// overSessions returns the documents that can and should be removed.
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
