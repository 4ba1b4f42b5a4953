package catalog

import (
	"context"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

// useKind is the kind of the documents that list, by host, the directories that it is reading. Another host may prune them.
const useKind = "restore-points-in-use"

// Use keeps retention from deleting the points in a directory until release is called or this daemon ends. Other hosts
// learn of it with the next PublishUse.
func (c *Catalog) Use(dir string) (release func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readers = append(c.readers, dir)
	return sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		i := slices.Index(c.readers, dir)
		c.readers = slices.Delete(c.readers, i, i+1)
	})
}

func (c *Catalog) usedHere() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(c.readers)))
}

// PublishUse publishes the directories that are in use on this host, if they have changed.
func (c *Catalog) PublishUse(ctx context.Context) error {
	d, dirs := c.deps.Node.Document(useKind, c.deps.Config.Name), c.usedHere()
	switch published, _ := docstore.Read[[]string](d); {
	case slices.Equal(published, dirs):
		return nil
	case len(dirs) == 0:
		return c.deps.Node.Post(ctx, d, nil, "")
	}
	return c.deps.Node.Post(ctx, d, dirs, "")
}

func (c *Catalog) inUse() []string {
	all := c.usedHere()
	for _, d := range c.deps.Node.Documents(useKind) {
		if dirs, _ := docstore.Read[[]string](d); d.Name != c.deps.Config.Name && c.reachable(d.Name) {
			all = append(all, dirs...)
		}
	}
	return all
}
