package consensus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Members of different versions share one log and must reach the same state. An older voter rejects an entry with an
// unknown field, which a newer one would apply. So entry formats have levels, and each member registers the highest
// level that its binary supports. The cluster's level is the minimum of these. All voters reject an entry above it: old
// voters because they can't decode it, and newer ones because the membership table lists a member that can't.
//
// To add a field anywhere in an entry, increase Level and tag the field with the new level, as in `level:"3"`. The
// field must be omitted when it is zero. For a new value of an existing field, give its type a Level method (see
// raftstate.Kind). A change to an entry's effect must likewise depend on membership.level.
//
// Using a level is irreversible. Once the log has an entry of some level, no member below that level can follow it (see
// membership.Floor). Such members can't register, and an older binary does not start on an existing member's log (see
// preventDowngrade).
//
// Code that exists only for running members below some level is marked "until level N" in a comment. tests/layout lists
// the code that is due for removal when MinLevel rises. Guest processes survive any number of upgrades, and stored data
// must stay readable forever; code for those is marked "before level N".

// Level is the highest level of log entries that this binary supports. Commit bb233d4 has level 1 and does not report
// it. Commit a5a6bb21 has level 2, release 0.3.0 level 3, 0.4.0 level 4, and 0.5.0 level 5.
const Level = 6

// ErrOutdated means that the cluster's log requires a higher level than this binary supports.
var ErrOutdated = errors.New("this version of Pollux is too old for the cluster")

// levelSeparator separates the version from the level in Member.Version. The level is stored there because level 1 voters
// accept any text in that field, but no additional field.
const levelSeparator = " level "

func withLevel(version string, level int) string {
	return version + levelSeparator + strconv.Itoa(level)
}

// splitVersion splits a stored Member.Version into the version and the level.
func splitVersion(text string) (version string, level int) {
	if i := strings.LastIndex(text, levelSeparator); i >= 0 {
		if n, err := strconv.Atoi(text[i+len(levelSeparator):]); err == nil && n > 0 {
			return text[:i], n
		}
	}
	return text, 1
}

// withSplitVersion returns the member as callers see it, with the level moved from Version to Level.
func (m Member) withSplitVersion() Member {
	m.Version, m.Level = splitVersion(m.Version)
	return m
}

// requiredLevel returns the level that an entry requires: the maximum of the level tags on its non-zero fields and the
// Level methods of its values.
func (e entry) requiredLevel() int {
	level := levelOf(reflect.ValueOf(e))
	if e.Level != 0 {
		level = max(level, e.Level, 2) // level 1 voters reject the Level field itself
	}
	return level
}

func levelOf(v reflect.Value) int {
	level := 1
	if l, ok := v.Interface().(interface{ Level() int }); ok {
		level = l.Level()
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			level = max(level, levelOf(v.Elem()))
		}
	case reflect.Slice:
		for i := range v.Len() {
			level = max(level, levelOf(v.Index(i)))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).IsZero() {
				continue
			}
			level = max(level, levelOf(v.Field(i)))
			if tag, err := strconv.Atoi(v.Type().Field(i).Tag.Get("level")); err == nil {
				level = max(level, tag)
			}
		}
	}
	return level
}

// level returns the lowest level of any member.
func (r *membership) level() int {
	lowest := 0
	for _, m := range r.Members {
		if _, l := splitVersion(m.Version); lowest == 0 || l < lowest {
			lowest = l
		}
	}
	return max(lowest, 1)
}

// tooNew returns why an entry of level need can't be accepted yet, or "" if it can.
func (r *membership) tooNew(need int) string {
	if need <= r.level() {
		return ""
	}
	var old []string
	for _, m := range r.list() {
		if version, level := splitVersion(m.Version); level < need {
			old = append(old, fmt.Sprintf("%s (version %s)", m.Name, version))
		}
	}
	return fmt.Sprintf("not all members support this yet: upgrade %s first", strings.Join(old, ", "))
}

// Level returns the cluster's level according to this member's local state, and the members whose level is below this
// binary's. A newly bootstrapped cluster has no members yet, and gets the level of this one, which is about to be the
// first.
func (n *Node) Level() (level int, behind []string) {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	if len(n.fsm.membership.Members) == 0 {
		return Level, nil
	}
	for _, m := range n.fsm.membership.Members {
		if _, l := splitVersion(m.Version); l < Level {
			behind = append(behind, m.Name)
		}
	}
	slices.Sort(behind)
	return n.fsm.membership.level(), behind
}

// tooNew returns why e can't be proposed if some member would not understand it, and otherwise "".
func (n *Node) tooNew(e entry) string {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.membership.tooNew(e.requiredLevel())
}

// CheckLevel returns an error if the cluster's level is below need. The error names the members to upgrade.
func (n *Node) CheckLevel(need int) error {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	if why := n.fsm.membership.tooNew(need); why != "" && len(n.fsm.membership.Members) > 0 {
		return fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
	}
	return nil
}

// CheckCommand is CheckLevel for the level that a command's kind and fields need.
func (n *Node) CheckCommand(c raftstate.Command) error {
	return n.CheckLevel(entry{Command: &c}.requiredLevel())
}

// awaitFirstMember waits until a newly bootstrapped cluster has a member. Until then, voters reject every entry above level
// 1.
func (n *Node) awaitFirstMember(ctx context.Context, e entry) {
	noMembers := func() bool {
		n.fsm.mu.RLock()
		defer n.fsm.mu.RUnlock()
		return len(n.fsm.membership.Members) == 0
	}
	for e.requiredLevel() > 1 && noMembers() && throttle.Sleep(ctx, retryInterval) {
	}
}

// preventDowngrade takes a snapshot as soon as the log has an entry that older versions reject, and deletes all earlier
// snapshots. An older binary can't read the new snapshot, so it fails to start. If it replayed the log instead, it
// would silently reach a different state.
func (n *Node) preventDowngrade(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.floorRaised:
		}
		for {
			err := awaitFuture(ctx, n.raft.Snapshot())
			if err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot) {
				err = n.snaps.keepNewest()
			}
			if err == nil || ctx.Err() != nil {
				break
			}
			n.log.Debug("take a snapshot that earlier versions don't read", zap.Error(err))
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	}
}

// keepNewest removes all snapshots but the newest.
func (s snapshots) keepNewest() error {
	list, err := s.List()
	if err != nil {
		return fmt.Errorf("look for snapshots: %w", err)
	}
	for _, old := range list[min(1, len(list)):] {
		if err := os.RemoveAll(filepath.Join(s.dir, "snapshots", old.ID)); err != nil {
			return fmt.Errorf("remove an old snapshot: %w", err)
		}
	}
	return nil
}
