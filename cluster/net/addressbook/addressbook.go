// Package addressbook tracks the addresses of a cluster's members, even after they change.
//
// Raft's log has the addresses too, but changing it takes a quorum, which members that have all moved cannot form. So
// each member signs a contact record with its addresses, and members pass the records on. A member increments its
// record's number when its addresses change, and the higher number wins, so no clock is needed. A wrong record costs
// only a failed connection attempt, because the dialer verifies the member's name.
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
	// maxContacts limits the number of stored records, and maxContactBytes the size of one.
	maxContacts     = 1024
	maxContactBytes = 512
)

// Contact is a member's contact record.
type Contact struct {
	Name           string `json:"name"`
	Number         uint64 `json:"number"`
	ClusterAddress string `json:"cluster_address"`
	GossipAddress  string `json:"gossip_address"`
}

func (c Contact) sameAddresses(o Contact) bool {
	return c.ClusterAddress == o.ClusterAddress && c.GossipAddress == o.GossipAddress
}

// Query is a request to exchange contact records.
type Query struct {
	Contact pki.Signed `json:"card"` // the sender's record
	// Have maps member names to the numbers of the records that the sender has.
	Have map[string]uint64 `json:"have,omitempty"`
}

// Response holds the responder's own record and those that the requester lacks.
type Response struct {
	Name     string       `json:"name"` // the responder
	Contacts []pki.Signed `json:"cards"`
}

type entry struct {
	contact Contact
	signed  pki.Signed
}

// Table holds the addresses that a member knows, including its own.
type Table struct {
	id   *pki.Identity
	path string

	saving sync.Mutex // held instead of mu while writing the file, so that a hung disk does not block lookups
	mu     sync.Mutex
	own    Contact
	others map[string]entry
}

// file is the stored form of a Table. Its signatures are verified again on loading.
type file struct {
	Own    Contact      `json:"own"`
	Others []pki.Signed `json:"others,omitempty"`
}

// Open reads the address book at path, or creates it, and records this member's current addresses.
func Open(path string, id *pki.Identity, clusterAddress, gossipAddress string) (*Table, error) {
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

// Read reads the address book at path without updating it, for lookups only.
func Read(path string, id *pki.Identity) (*Table, error) {
	b := &Table{id: id, path: path, others: map[string]entry{}}
	var f file
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the members' addresses: %w", err)
	}
	if err == nil && json.Unmarshal(text, &f) != nil {
		f = file{} // the other members can restore all records, including this member's
	}
	for _, s := range f.Others {
		if c, err := b.verify(s); err == nil && c.Name != id.Name() {
			b.others[c.Name] = entry{c, s}
		}
	}
	b.own = f.Own
	return b, nil
}

func (b *Table) verify(s pki.Signed) (Contact, error) {
	var c Contact
	who, err := b.id.Open(purpose, s)
	if err != nil {
		return c, err
	}
	if len(s.Body) > maxContactBytes {
		return c, fmt.Errorf("the contact record of %s has %d bytes; the limit is %d", who.Name, len(s.Body), maxContactBytes)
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

func (b *Table) save() error {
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

// Number returns the number of this member's own record.
func (b *Table) Number() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.own.Number
}

// Find returns the newest record of another member.
func (b *Table) Find(name string) (Contact, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e, ok := b.others[name]
	return e.contact, ok
}

// Contacts returns the newest records of all other known members, sorted by name.
func (b *Table) Contacts() []Contact {
	b.mu.Lock()
	defer b.mu.Unlock()
	var all []Contact
	for _, name := range slices.Sorted(maps.Keys(b.others)) {
		all = append(all, b.others[name].contact)
	}
	return all
}

// ClusterAddress returns a member's last known cluster address, or "".
func (b *Table) ClusterAddress(name string) string {
	c, _ := b.Find(name)
	return c.ClusterAddress
}

// NewQuery returns a query for another member, which also announces this member's addresses.
func (b *Table) NewQuery() (Query, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	contact, err := b.sign()
	q := Query{Contact: contact, Have: make(map[string]uint64, len(b.others))}
	for name, e := range b.others {
		q.Have[name] = e.contact.Number
	}
	return q, err
}

// sign signs this member's record with its current certificate. The caller holds mu.
func (b *Table) sign() (pki.Signed, error) {
	body, err := json.Marshal(b.own)
	if err != nil {
		return pki.Signed{}, fmt.Errorf("encode this member's addresses: %w", err)
	}
	return b.id.Sign(purpose, body)
}

// Reply handles another member's query.
func (b *Table) Reply(q Query) (Response, error) {
	asker, err := b.verify(q.Contact)
	if err != nil {
		return Response{}, err
	}
	if _, err := b.Add(q.Contact); err != nil {
		return Response{}, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	own, err := b.sign()
	a := Response{Name: b.own.Name, Contacts: []pki.Signed{own}}
	for name, e := range b.others {
		switch {
		case name == asker.Name && e.contact != asker: // the requester has lost its state and must exceed its old number
			a.Contacts = append(a.Contacts, e.signed)
		case name != asker.Name && e.contact.Number > q.Have[name]:
			a.Contacts = append(a.Contacts, e.signed)
		}
	}
	return a, err
}

// Learn adds the records of a response and reports whether any had new information. An invalid record does not affect
// the others.
func (b *Table) Learn(a Response) (news bool, err error) {
	var errs []error
	for _, s := range a.Contacts {
		fresh, err := b.Add(s)
		news = news || fresh
		errs = append(errs, err)
	}
	return news, errors.Join(errs...)
}

// Add verifies and stores a record, and reports whether it had new information.
func (b *Table) Add(s pki.Signed) (news bool, err error) {
	c, err := b.verify(s)
	if err != nil {
		return false, err
	}
	changed, news, err := b.insert(c, s)
	if changed {
		err = b.save()
	}
	return news, err
}

// insert stores a verified record in memory.
func (b *Table) insert(c Contact, s pki.Signed) (changed, news bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.Name == b.own.Name {
		// This member's own record may date from before it lost its state or was reverted.
		if c.Number < b.own.Number || c == b.own {
			return false, false, nil
		}
		b.own.Number = c.Number + 1
		return true, true, nil
	}
	was, known := b.others[c.Name]
	if known {
		_, err := b.verify(was.signed)
		known = err == nil // if the certificate was revoked, the name may belong to another machine now
	}
	switch {
	case known && c.Number <= was.contact.Number:
		return false, false, nil
	case !known && len(b.others) >= maxContacts:
		return false, false, fmt.Errorf("the addresses of %d members are known already, those of %s are not kept", maxContacts, c.Name)
	}
	b.others[c.Name] = entry{c, s}
	return true, !known || !c.sameAddresses(was.contact), nil
}

// Retain removes the records of all but the named members.
func (b *Table) Retain(names []string) error {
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
