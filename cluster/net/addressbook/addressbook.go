// Package addressbook knows where the members of a cluster are to be found, also after their addresses have changed.
//
// Raft's log has the addresses too, but a change of it takes a majority, and members that have all moved don't find one. So each member
// signs a card with its addresses, and members hand the cards on. Of two cards of a member the one with the higher number counts: a
// member raises it when its addresses change. No clock is asked. A wrong card does no harm beyond a lost attempt: whoever dials a
// member accepts nobody of another name.
package addressbook

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	purpose = "pollux contact 1"
	// cardsMax is how many members' cards are kept, and cardBytes how long one is at most.
	cardsMax  = 1024
	cardBytes = 512
)

// Card is where a member is to be found.
type Card struct {
	Name           string `json:"name"`
	Number         uint64 `json:"number"`
	ClusterAddress string `json:"cluster_address"`
	GossipAddress  string `json:"gossip_address"`
}

func (c Card) sameAddresses(o Card) bool {
	return c.ClusterAddress == o.ClusterAddress && c.GossipAddress == o.GossipAddress
}

// Query is what one member asks another.
type Query struct {
	Card pki.Signed `json:"card"` // the asker's
	// Have are the numbers of the cards that the asker has, by name.
	Have map[string]uint64 `json:"have,omitempty"`
}

// Answer has the cards that the asker does not know yet, and that of the one who answers.
type Answer struct {
	Name  string       `json:"name"` // who answers
	Cards []pki.Signed `json:"cards"`
}

type entry struct {
	card   Card
	signed pki.Signed
}

// Book is what a member knows of addresses, its own included.
type Book struct {
	id   *pki.Identity
	path string

	saving sync.Mutex // held while the file is written; mu is not: a disk that hangs must keep nobody from looking for others
	mu     sync.Mutex
	own    Card
	others map[string]entry
}

// file is how a book is kept. The signatures are checked anew when it is read.
type file struct {
	Own    Card         `json:"own"`
	Others []pki.Signed `json:"others,omitempty"`
}

// Open reads the book at path, and makes it where there is none. The addresses are this member's of today.
func Open(path string, id *pki.Identity, clusterAddress, gossipAddress string) (*Book, error) {
	b, err := Read(path, id)
	if err != nil {
		return nil, err
	}
	was := b.own
	b.own.Name, b.own.ClusterAddress, b.own.GossipAddress = id.Name(), clusterAddress, gossipAddress
	if b.own == was {
		return b, nil
	}
	b.own.Number++
	return b, b.save()
}

// Read reads the book at path, for whoever only looks for others.
func Read(path string, id *pki.Identity) (*Book, error) {
	b := &Book{id: id, path: path, others: map[string]entry{}}
	var f file
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the members' addresses: %w", err)
	}
	if err == nil && json.Unmarshal(text, &f) != nil {
		f = file{} // others know this member's last card, and have theirs
	}
	for _, s := range f.Others {
		if c, err := b.read(s); err == nil && c.Name != id.Name() {
			b.others[c.Name] = entry{c, s}
		}
	}
	b.own = f.Own
	return b, nil
}

func (b *Book) read(s pki.Signed) (Card, error) {
	var c Card
	who, err := b.id.Open(purpose, s)
	if err != nil {
		return c, err
	}
	if len(s.Body) > cardBytes {
		return c, fmt.Errorf("the contact record of %s has %d bytes; the limit is %d", who.Name, len(s.Body), cardBytes)
	}
	if err := json.Unmarshal(s.Body, &c); err != nil {
		return c, fmt.Errorf("the contact record of %s: %w", who.Name, err)
	}
	if c.Name != who.Name {
		return c, fmt.Errorf("%s has signed a contact record of %q", who.Name, c.Name)
	}
	for _, address := range []string{c.ClusterAddress, c.GossipAddress} {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return c, fmt.Errorf("the contact record of %s: %w", who.Name, err)
		}
	}
	return c, nil
}

// save keeps the book as it is now.
func (b *Book) save() error {
	b.saving.Lock()
	defer b.saving.Unlock()
	b.mu.Lock()
	f := file{Own: b.own}
	for _, e := range b.others {
		f.Others = append(f.Others, e.signed)
	}
	b.mu.Unlock()
	text, err := json.Marshal(f)
	if err == nil {
		err = durable.WriteFile(b.path, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the members' addresses: %w", err)
	}
	return nil
}

// Number is that of this member's own card.
func (b *Book) Number() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.Number
}

// Find is the newest card of another member.
func (b *Book) Find(name string) (Card, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e, ok := b.others[name]
	return e.card, ok
}

// Cards are the newest cards of all other members that are known, by name.
func (b *Book) Cards() []Card {
	b.mu.Lock()
	defer b.mu.Unlock()
	var all []Card
	for _, name := range slices.Sorted(maps.Keys(b.others)) {
		all = append(all, b.others[name].card)
	}
	return all
}

// At is where a member's daemon was last known to listen; "": that is not known here.
func (b *Book) At(name string) string {
	c, _ := b.Find(name)
	return c.ClusterAddress
}

// Ask is the question to another member, which tells it this one's addresses.
func (b *Book) Ask() (Query, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	card, err := b.sign()
	q := Query{Card: card, Have: make(map[string]uint64, len(b.others))}
	for name, e := range b.others {
		q.Have[name] = e.card.Number
	}
	return q, err
}

// sign signs this member's card with the certificate that it has now; mu is held.
func (b *Book) sign() (pki.Signed, error) {
	body, err := json.Marshal(b.own)
	if err != nil {
		return pki.Signed{}, fmt.Errorf("encode this member's addresses: %w", err)
	}
	return b.id.Sign(purpose, body)
}

// Reply answers another member.
func (b *Book) Reply(q Query) (Answer, error) {
	asker, err := b.read(q.Card)
	if err != nil {
		return Answer{}, err
	}
	if _, err := b.Take(q.Card); err != nil {
		return Answer{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	own, err := b.sign()
	a := Answer{Name: b.own.Name, Cards: []pki.Signed{own}}
	for name, e := range b.others {
		switch {
		case name == asker.Name && e.card != asker: // it has forgotten what it once said, and has to go beyond that
			a.Cards = append(a.Cards, e.signed)
		case name != asker.Name && e.card.Number > q.Have[name]:
			a.Cards = append(a.Cards, e.signed)
		}
	}
	return a, err
}

// Learn takes the cards of an answer, and tells whether there was news. One that is no good keeps the others from nothing.
func (b *Book) Learn(a Answer) (news bool, err error) {
	var errs []error
	for _, s := range a.Cards {
		fresh, err := b.Take(s)
		news = news || fresh
		errs = append(errs, err)
	}
	return news, errors.Join(errs...)
}

// Take takes a card, and tells whether it says something new.
func (b *Book) Take(s pki.Signed) (news bool, err error) {
	c, err := b.read(s)
	if err != nil {
		return false, err
	}
	changed, news, err := b.take(c, s)
	if changed {
		err = b.save()
	}
	return news, err
}

// take enters a card that has been read.
func (b *Book) take(c Card, s pki.Signed) (changed, news bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.Name == b.own.Name {
		// This member's own word, from before it lost its state, or was taken back to an earlier one.
		if c.Number < b.own.Number || c == b.own {
			return false, false, nil
		}
		b.own.Number = c.Number + 1
		return true, true, nil
	}
	was, known := b.others[c.Name]
	if known {
		_, err := b.read(was.signed)
		known = err == nil // else its certificate is revoked: the name may belong to another machine now
	}
	switch {
	case known && c.Number <= was.card.Number:
		return false, false, nil
	case !known && len(b.others) >= cardsMax:
		return false, false, fmt.Errorf("the addresses of %d members are known already, those of %s are not kept", cardsMax, c.Name)
	}
	b.others[c.Name] = entry{c, s}
	return true, !known || !c.sameAddresses(was.card), nil
}

// Keep forgets all but these members.
func (b *Book) Keep(names []string) error {
	b.mu.Lock()
	before := len(b.others)
	maps.DeleteFunc(b.others, func(name string, _ entry) bool { return !slices.Contains(names, name) })
	same := len(b.others) == before
	b.mu.Unlock()
	if same {
		return nil
	}
	return b.save()
}
