package campaign

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"

	"github.com/pollux-ha/pollux/tools/lincheck"
)

// archive holds the last values of keys that are no longer written. A much later incident may still lose one: a start
// from an outdated disk, or a page that is never sent again.
type archive struct {
	random *rand.Rand
	keys   []string
	values map[string]string
}

func newArchive(seed uint64) *archive {
	return &archive{random: rand.New(rand.NewPCG(seed, 2)), values: make(map[string]string)}
}

func valueOf(text string, absent bool) string {
	if absent {
		return "nil"
	}
	return "=" + text
}

func (a *archive) add(values map[string]string) {
	a.keys = append(a.keys, slices.Sorted(maps.Keys(values))...)
	maps.Copy(a.values, values)
}

// check reads so many keys, or all that there are, and returns those that are not what they were.
func (a *archive) check(ctx context.Context, dial func(context.Context) (net.Conn, error), most int) (lost []string, err error) {
	c, err := dial(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to read old keys: %w", err)
	}
	conn := lincheck.NewConn(c)
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	for i := range min(most, len(a.keys)) {
		if most < len(a.keys) { // some of them
			j := i + a.random.IntN(len(a.keys)-i)
			a.keys[i], a.keys[j] = a.keys[j], a.keys[i]
		}
		key := a.keys[i]
		reply, err := conn.Do("GET", key)
		if err != nil {
			return lost, fmt.Errorf("read %s: %w", key, err)
		}
		if got := valueOf(reply.Text, reply.Nil); reply.Type != lincheck.Bulk || got != a.values[key] {
			lost = append(lost, fmt.Sprintf("%s was %.60q and is %.60q", key, a.values[key], got))
		}
	}
	return lost, nil
}
