package api

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path"

	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// resource is the settings that an operation replaces. The executor checks the request's revision against them, fills
// in what the request omits, and has Raft refuse the change if they are changed in between.
type resource struct {
	// read returns their state. It calls c.watch before it reads a document.
	read func(c *call, request any) state
	// guestRevision is set for the settings of a guest.
	guestRevision func(*console.Guest) string
}

// state is a resource as a request finds it.
type state struct {
	revision string
	// kept are the settings that stay if the request omits them, with the request's JSON keys; nil: none.
	kept any
}

var absent = state{revision: console.NoRevision}

// revisionOf derives a revision from settings as the API shows them, so that it always matches what a client has read.
func revisionOf(settings ...any) string {
	text, _ := json.Marshal(settings) // they are part of responses
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

func resourceOf[Q any](read func(*call, *Q) state) *resource {
	return &resource{read: func(c *call, request any) state { return read(c, request.(*Q)) }}
}

// guestResource is a guest's setting in a command of a kind, a document of a kind, or both. kept may be nil.
func guestResource(command raftstate.Kind, document string, revision func(*console.Guest) string, kept func(g *console.Guest, request any) any) *resource {
	return &resource{guestRevision: revision, read: func(c *call, request any) state {
		if command != "" {
			c.conditional = consensus.IfSettingUnchanged(c.conditional, c.before, command)
		}
		if document != "" {
			c.watch(document, c.name)
		}
		g := asGuest(new(c.d.ViewGuest(c.before, nil)))
		s := state{revision: revision(&g)}
		if kept != nil {
			s.kept = kept(&g, request)
		}
		return s
	}}
}

// guestSetting is a part of a guest's spec.
func guestSetting(kind raftstate.Kind) *resource {
	return guestResource(kind, "", func(g *console.Guest) string { return g.Assignment.Revision(kind) }, nil)
}

// guestDocument is a guest's document of a kind. settings returns it with the request's JSON keys, or nil if the guest
// has none.
func guestDocument(kind string, settings func(*console.Guest) any) *resource {
	revision := func(g *console.Guest) string { return revisionOf(g.Assignment.Created, settings(g)) }
	return guestResource("", kind, revision, func(g *console.Guest, _ any) any { return settings(g) })
}

// RevisionKey is the operation's key in Guest.Revisions. It is empty if the operation replaces nothing.
func (d *Declaration) RevisionKey() string {
	if d.replaces == nil {
		return ""
	}
	return path.Base(d.Route)
}

func guestRevisions(g *console.Guest) map[string]string {
	all := map[string]string{}
	for _, e := range declared {
		if r := e.operation.replaces; r != nil && r.guestRevision != nil {
			all[e.operation.RevisionKey()] = r.guestRevision(g)
		}
	}
	return all
}

// watch makes a conditional request fail if a document changes from now on.
func (c *call) watch(kind, name string) {
	c.conditional = c.d.Node().IfDocumentUnchanged(c.conditional, kind, name)
}

// rebase checks a request's revision, and completes the request with the settings that stay. body is the request as it
// was sent.
func (c *call) rebase(request any, body []byte) error {
	c.conditional = c.ctx
	now, revision := c.op.replaces.read(c, request), *field[string](request, "Revision")
	switch {
	case revision == console.NoRevision && now.revision != revision:
		return errdefs.Errorf("%s already exists: edit it, or choose another name", c.newName)
	case revision != "" && now.revision != revision:
		return errdefs.ErrOutdated
	case now.kept != nil && !*field[bool](request, "Reset"):
		err := mergePatch(request, now.kept, body)
		*field[string](request, "Operator") = c.operator // sign has replaced the body's
		c.ctx = c.conditional
		return invalid(err)
	case revision != "":
		c.ctx = c.conditional
	}
	return nil
}
