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

// maxPostAttempts limits the attempts to write a session's document.
const maxPostAttempts = 5

type sessionRecord struct {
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
func (n *Node) Session(presented string) (*sessions.Session, auth.User, error) {
	return n.sessionVerifier().Parse(presented, time.Now())
}

func (n *Node) sessionVerifier() sessions.Verifier {
	return sessions.Verifier{Open: n.o.Identity.Open, VerifyUser: n.sessionOwner, Ended: func(id string) bool {
		d := n.Document(sessionKind, id)
		l, err := docstore.Read[sessionRecord](d)
		return d.Version != 0 && (err != nil || l.Ended)
	}}
}

// sessionRemoved reports whether a session's document may have been removed. A session may also never have had a document, if its
// member had no quorum when it began. Such a session is accepted as long as no session document has been removed since,
// which is decided by log order and not by clocks. The caller must hold f.mu.
func (f *fsm) sessionRemoved(g sessions.Grant) bool {
	_, found := f.documents.Get(sessionKind, g.ID)
	return !found && g.Seen < f.documents.LastRemoval(sessionKind)
}

// requiresCode reports whether a user needs a one-time code to get a session. The caller must hold f.mu.
func (f *fsm) requiresCode(u auth.User) bool {
	d, _ := f.documents.Get(passwd.Kind, u.Name)
	l, _ := docstore.Read[passwd.Login](d) // zero if there is none
	d, _ = f.documents.Get(passwd.PolicyKind, passwd.PolicyName)
	policy, _ := docstore.Read[passwd.Policy](d) // likewise
	return !policy.AllowsToken(u, l)
}

// hasOtherRole reports whether a local user's role has changed since the session began. That ends it: a wall display's
// session lasts a year, and must not gain rights.
func hasOtherRole(g sessions.Grant, u auth.User) bool { return u.RoleChanges > 0 && g.Role != u.Role }

// sessionOwner returns the user to whom a session's grant belongs. If the user has a key, it verifies the user's signature.
func (n *Node) sessionOwner(g sessions.Grant, purpose string, signed auth.Signed) (auth.User, error) {
	refuse := func(why string) (auth.User, error) {
		return auth.User{}, fmt.Errorf("%w: %s", auth.ErrToken, why)
	}
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	if n.fsm.sessionRemoved(g) {
		return refuse("it was ended, or never replicated to the members")
	}
	u, known := n.fsm.access.Users[g.User]
	if hasOtherRole(g, u) {
		return refuse("the user's role was changed")
	}
	switch g.Way {
	case sessions.ByToken:
		if n.fsm.requiresCode(u) {
			return refuse("the user must log in with a password and a one-time code")
		}
		return n.fsm.access.Open(purpose, signed, time.Now())
	case sessions.ByPassword:
		d, _ := n.fsm.documents.Get(passwd.Kind, g.User)
		l, err := docstore.Read[passwd.Login](d)
		switch {
		case !known || err != nil || l.Of != u.Origin():
			return refuse("the user was removed, or no longer has a password")
		case !auth.VerifySignature(l.Key, purpose, signed.Body, signed.Signature):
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

// ReplicateSession replicates a new session to all members, so that it can be listed and ended.
func (n *Node) ReplicateSession(ctx context.Context, g sessions.Grant) error {
	credential, _ := n.credentialID(g)
	l := sessionRecord{Grant: g, Means: credential}
	err := n.postSession(ctx, l, "")
	if err != nil && !errors.Is(err, errdefs.ErrRefused) {
		return err
	}
	n.removeFinishedSessions(ctx)
	if err != nil { // the cleanup may have freed space
		return n.postSession(ctx, l, "")
	}
	return nil
}

// LimitSessions ends a user's oldest sessions if there are more than limit.
func (n *Node) LimitSessions(ctx context.Context, user string, limit int) error {
	oldest, tombstones := excessSessions(n.Documents(sessionKind), user, limit)
	for _, o := range oldest {
		if err := n.EndSession(ctx, o, ""); err != nil {
			return fmt.Errorf("end the oldest session: %w", err)
		}
	}
	for _, d := range tombstones {
		// ErrRefused means that another login has already removed the document.
		if err := n.Post(ctx, d, nil, ""); err != nil && !errors.Is(err, errdefs.ErrRefused) {
			return fmt.Errorf("delete an ended session: %w", err)
		}
	}
	return nil
}

// SessionReplicated reports whether a session has a document, so that all members know of it or will.
func (n *Node) SessionReplicated(id string) bool { return n.Document(sessionKind, id).Version != 0 }

// ReplicateLateSession replicates a session that began while there was no quorum. errdefs.ErrRefused means that the session was
// ended in the meantime, or that this can't be ruled out. The session is over in both cases.
func (n *Node) ReplicateLateSession(ctx context.Context, g sessions.Grant) error {
	credential, has := n.credentialID(g)
	if !has {
		return fmt.Errorf("%w: user %q was removed since the session began", errdefs.ErrRefused, g.User)
	}
	d := n.Document(sessionKind, g.ID)
	if d.Version != 0 {
		return nil
	}
	d.Seen = g.Seen // the store accepts it only if no session document was removed since
	return n.Post(ctx, d, sessionRecord{Grant: g, Means: credential}, "")
}

// EndUnreplicatedSessions ends all sessions that have not been replicated yet. Removing any session document has that effect, so it
// writes a dummy and removes it.
func (n *Node) EndUnreplicatedSessions(ctx context.Context, by string) error {
	dummy := sessions.Grant{ID: "unlisted-" + strings.ToLower(rand.Text())}
	if err := n.EndSession(ctx, dummy, by); err != nil {
		return err
	}
	return n.Post(ctx, n.Document(sessionKind, dummy.ID), nil, by)
}

// EndShadowedSessions ends the directory and single sign-on sessions that have the same user name as a local user. They are
// unusable while the local user exists, and must not become valid again when that user is removed.
func (n *Node) EndShadowedSessions(ctx context.Context, user, by string) error {
	for _, d := range n.Documents(sessionKind) {
		l, err := docstore.Read[sessionRecord](d)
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
func (n *Node) postSession(ctx context.Context, l sessionRecord, by string) error {
	for tries := maxPostAttempts; ; tries-- {
		d := n.Document(sessionKind, l.ID)
		if was, err := docstore.Read[sessionRecord](d); d.Version != 0 && err == nil && was.Ended {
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
		l, err := docstore.Read[sessionRecord](d)
		if err != nil || l.Ended || l.Ends <= now.Unix() {
			continue
		}
		if credential, has := n.credentialID(l.Grant); has && credential == l.Means {
			all = append(all, l.Grant)
		}
	}
	return all
}

// credentialID returns an identifier of the user's current credential for the session's login method. has is false if the user
// can no longer log in that way.
func (n *Node) credentialID(g sessions.Grant) (id string, has bool) {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	u, known := n.fsm.access.Users[g.User]
	if hasOtherRole(g, u) {
		return "", false
	}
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
	return n.postSession(ctx, sessionRecord{Grant: g, Ended: true}, by)
}

const (
	// maxTombstones is how many tombstones, the documents of ended sessions, are kept per user. Before level 3: members may
	// rely on them.
	maxTombstones = 32
	// With more than crowdedThreshold documents, each user may keep only crowdedLimit, which leaves space for new
	// logins.
	crowdedThreshold, crowdedLimit = 3072, 4
	// tombstoneThreshold is the number of session documents above which tombstones are removed.
	tombstoneThreshold = 2048
	// Before level 3: tombstoneLifetime is the time after which an ended session is invalid even on such members,
	// provided that none was partitioned.
	tombstoneLifetime = sessions.IdleTimeout + 10*time.Minute
	// maxExpiredTombstones is how many tombstones of apparently expired sessions are kept, in case a clock is wrong.
	maxExpiredTombstones = 64
	// maxRemovalsPerLogin limits the removals that one login waits for.
	maxRemovalsPerLogin = 16
)

// excessSessions returns a user's excess sessions and excess tombstones, the oldest by log order. This keeps one user from
// filling more than their share of the list.
func excessSessions(all []docstore.Document, user string, limit int) (oldest []sessions.Grant, tombstones []docstore.Document) {
	kept := maxTombstones
	if len(all) > crowdedThreshold {
		limit, kept = min(limit, crowdedLimit), crowdedLimit
	}
	slices.SortFunc(all, func(a, b docstore.Document) int { return cmp.Compare(a.Version, b.Version) })
	for _, d := range all {
		l, err := docstore.Read[sessionRecord](d)
		switch {
		case err != nil || l.User != user:
		case l.Ended:
			tombstones = append(tombstones, d)
		default:
			oldest = append(oldest, l.Grant)
		}
	}
	oldest = oldest[:max(len(oldest)-limit, 0)]
	tombstones = tombstones[:max(len(tombstones)-kept, 0)]
	return oldest[:min(len(oldest), maxRemovalsPerLogin)], tombstones[:min(len(tombstones), maxRemovalsPerLogin)]
}

// removeFinishedSessions removes the documents of sessions that are over. Each member handles the sessions that it granted,
// which expire by its clock, and those of members that have left. So a wrong clock can't end sessions on other members.
func (n *Node) removeFinishedSessions(ctx context.Context) {
	others := map[string]bool{}
	for _, m := range n.Members() {
		others[m.Name] = m.Name != n.o.Identity.Name()
	}
	own := slices.DeleteFunc(n.Documents(sessionKind), func(d docstore.Document) bool {
		l, err := docstore.Read[sessionRecord](d)
		return err == nil && others[l.At]
	})
	for _, d := range removableSessions(own, time.Now()) {
		if err := n.Post(ctx, d, nil, ""); err != nil {
			n.log.Debug("delete an expired session; the next login retries", zap.Error(err))
			return
		}
	}
}

// removableSessions returns the documents that can and should be removed.
func removableSessions(all []docstore.Document, now time.Time) []docstore.Document {
	var removable, expired, ended []docstore.Document
	for _, d := range all {
		l, err := docstore.Read[sessionRecord](d)
		switch {
		case err != nil || !l.Ended && l.Ends < now.Unix():
			removable = append(removable, d)
		case l.Ended && l.Ends < now.Unix():
			expired = append(expired, d)
		case l.Ended && d.AtUnix < now.Add(-tombstoneLifetime).Unix():
			ended = append(ended, d)
		}
	}
	oldest := func(some []docstore.Document, limit int) []docstore.Document {
		slices.SortFunc(some, func(a, b docstore.Document) int { return cmp.Compare(a.AtUnix, b.AtUnix) })
		return some[:min(max(limit, 0), len(some))]
	}
	removable = append(removable, oldest(expired, len(expired)-maxExpiredTombstones)...)
	removable = append(removable, oldest(ended, len(all)-len(removable)-tombstoneThreshold)...)
	return removable[:min(maxRemovalsPerLogin, len(removable))]
}
