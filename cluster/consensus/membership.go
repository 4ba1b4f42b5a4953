package consensus

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// Member is a cluster member's record, as registered by the member itself.
type Member struct {
	Name   string   `json:"name"`
	Role   pki.Role `json:"role"`
	RaftID string   `json:"raft_id"`
	Serial string   `json:"serial"` // serial number of its certificate
	// ClusterAddress is where its daemon listens, GossipAddress where memberlist does.
	ClusterAddress     string `json:"cluster_address"`
	GossipAddress      string `json:"gossip_address"`
	ReplicationAddress string `json:"replication_address,omitempty"`
	// Version is the member's software version. In the stored record it ends with the level (see withLevel).
	Version string `json:"version,omitempty"`
	// Level is the highest level of log entries that the member supports. It is not stored, but filled in for readers.
	Level int `json:"-"`
	// CPU describes the CPU features that this host and its kernel can offer to guests, as the text of a vmm/cpu.Host.
	// A member that restarts with a different CPU registers again. Empty means not reported.
	CPU string `json:"cpu,omitempty"`
	// Replaces is the serial number of the certificate that the current one has renewed. The old certificate stays
	// valid until the member is removed or rejoins. A member that registers a new certificate without Replaces revokes
	// the old one.
	Replaces string `json:"replaces,omitempty"`
}

// maxCPUText bounds Member.CPU, in bytes.
const maxCPUText = 2048

func (m Member) check() error {
	if !config.ValidName(m.Name) || !m.Role.Valid() || m.Serial == "" {
		return fmt.Errorf("the member %q (%s) is incomplete", m.Name, m.Role)
	}
	if name, role, ok := splitRaftID(m.RaftID); !ok || name != m.Name || role != m.Role {
		return fmt.Errorf("the Raft id %q does not fit %s %s", m.RaftID, m.Role, m.Name)
	}
	for _, a := range []string{m.ClusterAddress, m.GossipAddress} {
		if _, _, err := net.SplitHostPort(a); err != nil {
			return fmt.Errorf("the address %q of %s: %w", a, m.Name, err)
		}
	}
	if len(m.RaftID)+len(m.Serial)+len(m.ClusterAddress)+len(m.GossipAddress)+len(m.ReplicationAddress)+len(m.Version)+len(m.Replaces) > 1024 {
		return fmt.Errorf("the member %s tells too much", m.Name)
	}
	if len(m.CPU) > maxCPUText {
		return fmt.Errorf("the member %s tells %d bytes of its CPU, at most %d are possible", m.Name, len(m.CPU), maxCPUText)
	}
	return nil
}

// membership is the membership table. It is a pure state machine, guarded by the fsm's lock.
type membership struct {
	Members map[string]Member `json:"members"` // by name
	// Removed lists the Raft IDs that must no longer be in the Raft configuration.
	Removed []string `json:"removed,omitempty"`
	// Revoked lists the serial numbers of revoked certificates.
	Revoked []string `json:"revoked,omitempty"`
	// Replaced lists renewed certificates that are still valid alongside the members' current ones, oldest first.
	Replaced []certificate `json:"replaced,omitempty"`
	// Issued lists certificates that members have requested but not yet registered with. They are recorded before they
	// are handed out, so that one obtained with a stolen key is revoked together with the member's others.
	Issued []certificate `json:"issued,omitempty"`
	// GivenUp lists the certificates of members that a recovery has abandoned. They are invalid, and their holders
	// receive the reason.
	GivenUp []certificate `json:"given_up,omitempty"`
	// Floor is the highest level of any entry so far. A binary below it can't follow the log. 0 means level 1.
	Floor int `json:"floor,omitempty"`
	// Gossip is the newest gossip key. If nil, each member uses the key that it received on joining.
	Gossip *gossipKey `json:"gossip,omitempty"`
}

// certificate identifies a member's certificate other than the one it is registered with.
type certificate struct {
	Name   string `json:"name"`
	Serial string `json:"serial"`
}

const (
	maxMembers = 1024
	maxRemoved = 256
	// maxReplaced limits a member's certificates in each of Replaced and Issued.
	maxReplaced = 4
)

func newMembership() membership { return membership{Members: map[string]Member{}} }

// register registers a member, or updates its record.
func (r *membership) register(m Member) string {
	if err := m.check(); err != nil {
		return err.Error()
	}
	if slices.Contains(r.Revoked, m.Serial) || r.isAbandoned(m.Serial) {
		return fmt.Sprintf("%s was removed from the cluster; it can join again with a new token", m.Name)
	}
	if slices.Contains(r.Replaced, certificate{m.Name, m.Serial}) {
		// The sender holds an old key, or is replaying an old registration.
		return fmt.Sprintf("the certificate %s of %s has been renewed", m.Serial, m.Name)
	}
	if version, level := splitVersion(m.Version); level < r.Floor {
		return fmt.Sprintf("version %s on %s is too old: the cluster has decided what it does not understand (level %d, it has %d); install the version that the other members have",
			version, m.Name, r.Floor, level)
	}
	old, known := r.Members[m.Name]
	if !known && len(r.Members) >= maxMembers {
		return fmt.Sprintf("the cluster has %d members already", len(r.Members))
	}
	if known && old.RaftID != m.RaftID {
		r.Removed = appendBounded(r.Removed, old.RaftID)
	}
	r.Issued = slices.DeleteFunc(r.Issued, func(c certificate) bool { return c == certificate{m.Name, m.Serial} })
	switch {
	case !known || old.Serial == m.Serial:
	case m.Replaces == old.Serial:
		r.replace(m.Name, old.Serial)
	default:
		// The member has rejoined, or suspects that its key is compromised. Any holder of the old certificate is not
		// this member.
		r.revoke(old)
	}
	r.Members[m.Name] = m
	return ""
}

// replace keeps a renewed certificate valid alongside its successor.
func (r *membership) replace(name, serial string) {
	r.Replaced = r.appendCertificate(r.Replaced, certificate{name, serial})
}

// issue records a certificate before the member receives it.
func (r *membership) issue(c certificate) string {
	m, ok := r.Members[c.Name]
	switch {
	case !ok:
		return fmt.Sprintf("there is no member %q", c.Name)
	case c.Serial == "" || len(c.Serial) > 64 || c.Serial == m.Serial || slices.Contains(r.Replaced, c) || slices.Contains(r.Revoked, c.Serial):
		return fmt.Sprintf("%q is not the serial number of a new certificate of %s", c.Serial, c.Name)
	}
	if !slices.Contains(r.Issued, c) {
		r.Issued = r.appendCertificate(r.Issued, c)
	}
	return ""
}

// appendCertificate appends c to list. If the member then has more than maxReplaced certificates there, its oldest is
// revoked.
func (r *membership) appendCertificate(list []certificate, c certificate) []certificate {
	list = append(list, c)
	n := 0
	for _, o := range list {
		if o.Name == c.Name {
			n++
		}
	}
	if n > maxReplaced {
		i := slices.IndexFunc(list, func(o certificate) bool { return o.Name == c.Name })
		r.Revoked = append(r.Revoked, list[i].Serial)
		list = slices.Delete(list, i, i+1)
	}
	return list
}

// revoke revokes all of a member's certificates.
func (r *membership) revoke(m Member) {
	r.Revoked = append(r.Revoked, m.Serial)
	revokeIfOwned := func(o certificate) bool {
		if o.Name == m.Name {
			r.Revoked = append(r.Revoked, o.Serial)
		}
		return o.Name == m.Name
	}
	r.Replaced = slices.DeleteFunc(r.Replaced, revokeIfOwned)
	r.Issued = slices.DeleteFunc(r.Issued, revokeIfOwned)
}

// remove permanently removes a member.
func (r *membership) remove(name string) string {
	m, ok := r.Members[name]
	if !ok {
		return fmt.Sprintf("there is no member %q", name)
	}
	delete(r.Members, name)
	r.Removed = appendBounded(r.Removed, m.RaftID)
	r.revoke(m)
	return ""
}

// abandon removes a member during a recovery. It may return with its own log, and must then be notified of the
// recovery.
func (r *membership) abandon(name string) {
	before := len(r.Revoked)
	if r.remove(name) != "" {
		return
	}
	for _, serial := range r.Revoked[before:] {
		r.GivenUp = append(r.GivenUp, certificate{name, serial})
	}
	r.Revoked = r.Revoked[:before]
}

// checkRemoved returns an error that wraps ErrRemoved if raftID was removed and has not registered again. It returns nil
// otherwise, including for an unknown ID.
func (f *fsm) checkRemoved(raftID string) error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	name, _, _ := splitRaftID(raftID)
	if !slices.Contains(f.membership.Removed, raftID) || f.membership.Members[name].RaftID == raftID {
		return nil
	}
	return fmt.Errorf("%w: its own log shows that %s was removed from the cluster", ErrRemoved, name)
}

func (r *membership) isRevoked(serial string) bool { return slices.Contains(r.Revoked, serial) }

func (r *membership) isAbandoned(serial string) bool {
	return slices.ContainsFunc(r.GivenUp, func(c certificate) bool { return c.Serial == serial })
}

func appendBounded(list []string, s string) []string {
	if len(list) >= maxRemoved {
		list = slices.Delete(list, 0, len(list)-maxRemoved+1)
	}
	return append(list, s)
}

func (r *membership) list() []Member {
	all := make([]Member, 0, len(r.Members))
	for _, m := range r.Members {
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// raftID builds a voter's ID from its role, its name, and a nonce that is generated for each new log.
func raftID(role pki.Role, name, nonce string) string {
	return string(role) + ":" + name + ":" + nonce
}

func splitRaftID(id string) (name string, role pki.Role, ok bool) {
	f := strings.Split(id, ":")
	if len(f) != 3 || !pki.Role(f[0]).Valid() || !config.ValidName(f[1]) || f[2] == "" {
		return "", "", false
	}
	return f[1], pki.Role(f[0]), true
}
