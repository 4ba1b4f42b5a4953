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

// Members of different versions share one log, and must come to the same state by it. A released voter refuses an entry with a field that
// it does not know, and a later one would apply it. So the forms of entries have levels, and each member registers the highest one that its
// program understands. The cluster's level is the lowest of them. An entry of a higher level is refused by everybody: by old voters because
// they can't read it, by later ones because the roster names somebody who can't.
//
// Who adds something to an entry, wherever it lies, raises Level and tags the field with the new one: `level:"3"`. Such a field is left out where it is zero. A new value of an old
// field has a method Level (see raftstate.Kind), and a change of what an entry does has to depend on roster.level in the same way.
//
// The log does not forget. Once it has an entry of a level, nobody below that can follow it any more: see roster.Floor. Members below it are
// not registered, and a program below it does not start on the log of one that was: see burnBridges.
//
// Code that is there only for members, or processes of guests, below a level says "until level N" in a comment. tests/layout names what is
// due once no such member has to be understood any more. What older versions have stored is read for good: "stored before level N".

// Level is the highest level of log entries that this program understands. The program of commit bb233d4 is of level 1, and
// says nothing of it; that of a5a6bb21 is of level 2, release 0.3.0 of level 3, 0.4.0 of level 4, and 0.5.0 of level 5.
const Level = 6

// ErrOutdated says that the cluster's log has what this program does not understand.
var ErrOutdated = errors.New("this program is too old for the cluster")

// levelMark stands in Member.Version between the version and the member's level. Voters of level 1 take any text there, and no further field.
const levelMark = " level "

func withLevel(version string, level int) string { return version + levelMark + strconv.Itoa(level) }

// splitVersion takes a Member.Version apart.
func splitVersion(text string) (version string, level int) {
	if i := strings.LastIndex(text, levelMark); i >= 0 {
		if n, err := strconv.Atoi(text[i+len(levelMark):]); err == nil && n > 0 {
			return text[:i], n
		}
	}
	return text, 1
}

// told is the member with its version and its level apart, for those who look at the roster.
func (m Member) told() Member {
	m.Version, m.Level = splitVersion(m.Version)
	return m
}

// need is the level that an entry needs: the highest one that is tagged to a field which is set, or that a value claims.
func (e entry) need() int {
	level := levelOf(reflect.ValueOf(e))
	if e.Level != 0 {
		level = max(level, e.Level, 2) // voters of level 1 refuse the field itself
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

// level is the lowest level of the members.
func (r *roster) level() int {
	lowest := 0
	for _, m := range r.Members {
		if _, l := splitVersion(m.Version); lowest == 0 || l < lowest {
			lowest = l
		}
	}
	return max(lowest, 1)
}

// tooNew says why an entry of a level can't be taken yet; "": it can.
func (r *roster) tooNew(need int) string {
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

// Level is the cluster's level, as this member's own log has it, and the names of the members that keep it below this program's. A cluster that
// has only just begun has no member yet: this one is about to be the first.
func (n *Node) Level() (level int, behind []string) {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	if len(n.fsm.roster.Members) == 0 {
		return Level, nil
	}
	for _, m := range n.fsm.roster.Members {
		if _, l := splitVersion(m.Version); l < Level {
			behind = append(behind, m.Name)
		}
	}
	slices.Sort(behind)
	return n.fsm.roster.level(), behind
}

// tooNew says why an entry is not proposed: some member would not understand it.
func (n *Node) tooNew(e entry) string {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return n.fsm.roster.tooNew(e.need())
}

// CheckLevel refuses what needs a higher level than the cluster has, and names the members to upgrade.
func (n *Node) CheckLevel(need int) error {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	if why := n.fsm.roster.tooNew(need); why != "" && len(n.fsm.roster.Members) > 0 {
		return fmt.Errorf("%w: %s", errdefs.ErrRefused, why)
	}
	return nil
}

// CheckCommand is CheckLevel for the level that a command's kind and fields need.
func (n *Node) CheckCommand(c raftstate.Command) error {
	return n.CheckLevel(entry{Command: &c}.need())
}

// awaitFirst waits until a cluster that has only just begun has a member. Before that voters refuse every entry that needs a level.
func (n *Node) awaitFirst(ctx context.Context, e entry) {
	none := func() bool {
		n.fsm.mu.RLock()
		defer n.fsm.mu.RUnlock()
		return len(n.fsm.roster.Members) == 0
	}
	for e.need() > 1 && none() && throttle.Sleep(ctx, retry) {
	}
}

// burnBridges takes a snapshot as soon as the log has an entry that earlier programs refuse, and removes all before it. An earlier program
// can't read the snapshot and does not start; by the log alone it would come to another state, without a word.
func (n *Node) burnBridges(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.rose:
		}
		for {
			err := answer(ctx, n.raft.Snapshot())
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
