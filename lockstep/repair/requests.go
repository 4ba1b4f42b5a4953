package repair

import (
	"cmp"
	"slices"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Requests queues repair requests on one stream until the replica has been sent the epochs that they refer to.
type Requests struct {
	pages  []wantedPage
	blocks []checkpoint.BlocksWanted
}

type wantedPage struct {
	page  uint32
	epoch raftstate.Epoch
}

// AskPage requests a page as of an epoch or a later one.
func (q *Requests) AskPage(page uint32, epoch raftstate.Epoch) {
	q.pages = append(q.pages, wantedPage{page, epoch})
}

// AskBlocks requests a disk range.
func (q *Requests) AskBlocks(w checkpoint.BlocksWanted) { q.blocks = append(q.blocks, w) }

// Next returns the next request that may be sent, given the newest epoch that the replica has been sent. It returns nil
// if there is none.
func (q *Requests) Next(sent raftstate.Epoch) checkpoint.Message {
	if m := q.nextPages(sent); m != nil {
		return m
	}
	i := slices.IndexFunc(q.blocks, func(w checkpoint.BlocksWanted) bool { return w.Epoch <= sent })
	if i < 0 {
		return nil
	}
	w := q.blocks[i]
	q.blocks = slices.Delete(q.blocks, i, i+1)
	return &w
}

// nextPages requests as many pages as fit into one message.
func (q *Requests) nextPages(sent raftstate.Epoch) *checkpoint.PagesWanted {
	if len(q.pages) == 0 {
		return nil
	}
	var m checkpoint.PagesWanted
	kept := q.pages[:0]
	for _, w := range q.pages {
		if w.epoch > sent || len(m.Pages) == checkpoint.MaxPagesPerMessage {
			kept = append(kept, w)
			continue
		}
		m.Epoch = max(m.Epoch, w.epoch)
		m.Pages = append(m.Pages, w.page)
	}
	q.pages = kept
	if len(m.Pages) == 0 {
		return nil
	}
	slices.SortFunc(m.Pages, cmp.Compare[uint32])
	m.Pages = slices.Compact(m.Pages)
	return &m
}
