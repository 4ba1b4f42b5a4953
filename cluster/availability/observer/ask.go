package observer

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// Call is the name of the RPC that returns a member's observations.
const Call = "chronicle"

const (
	// maxUnpackedBytes bounds a response after decompression, and maxPackedBytes on the wire.
	maxUnpackedBytes = 3 * maxSegmentBytes
	maxPackedBytes   = 2 << 20
	queryTimeout     = 5 * time.Second
	// cacheTTL is how long the members' responses are cached, and maxCacheEntries for how many queries.
	cacheTTL        = 10 * time.Second
	maxCacheEntries = 16
)

// query asks for a member's observations during a period.
type query struct {
	From  time.Time `json:"from"`
	To    time.Time `json:"to"`
	Guest string    `json:"guest,omitempty"` // empty means all
	// Answered, if set, asks for the sealed copies instead, without the current logs of these members.
	Answered []string `json:"answered,omitempty"`
}

// response is an availability.Record with its entries compressed.
type response struct {
	Member string    `json:"member"`
	Until  time.Time `json:"until"`
	Packed []byte    `json:"packed"` // gzipped lines
	// Sealed is the whole response to a query with Answered.
	Sealed []availability.Record `json:"sealed,omitempty"`
}

// readLocal returns the lines that this member has written.
func (c *Availability) readLocal(ctx context.Context, q query) ([]byte, error) {
	now := c.Now()
	return fromDisk(ctx, c.reading, func() ([]byte, error) { return c.store.read(q.From, q.To, now, q.Guest) })
}

// fromDisk runs one read at a time, and returns when ctx ends even if the disk hangs.
func fromDisk[T any](ctx context.Context, turn chan struct{}, read func() (T, error)) (none T, _ error) {
	select {
	case turn <- struct{}{}:
	case <-ctx.Done():
		return none, fmt.Errorf("read the availability history: the disk is busy with an earlier query: %w", ctx.Err())
	}
	type result struct {
		value T
		err   error
	}
	found := make(chan result, 1)
	go func() {
		defer func() { <-turn }()
		value, err := read()
		found <- result{value, err}
	}()
	select {
	case r := <-found:
		return r.value, r.err
	case <-ctx.Done():
		return none, fmt.Errorf("read the availability history: %w", ctx.Err())
	}
}

// Answer handles Call.
func (c *Availability) Answer(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q query
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if len(q.Answered) > 0 {
		sealed, err := c.fromCopies(ctx, q)
		return response{Sealed: sealed}, err
	}
	until := c.until()
	lines, err := c.readLocal(ctx, q)
	if err != nil {
		return nil, err
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	if _, err := z.Write(lines); err != nil {
		return nil, err
	}
	if err := z.Close(); err != nil {
		return nil, err
	}
	if packed.Len() > maxPackedBytes {
		return nil, fmt.Errorf("the availability history has %d MiB for that period, which exceeds the response limit", len(lines)>>20)
	}
	return response{Member: c.Host, Until: until, Packed: packed.Bytes()}, nil
}

func unpack(a response) (availability.Record, error) {
	z, err := gzip.NewReader(bytes.NewReader(a.Packed))
	if err != nil {
		return availability.Record{}, err
	}
	lines, err := io.ReadAll(io.LimitReader(z, maxUnpackedBytes))
	return availability.Record{Member: a.Member, Entries: parse(lines), Until: a.Until}, err
}

// historyCache caches the merged responses by query.
type historyCache struct {
	lock    chan struct{} // semaphore of size 1
	entries map[string]cacheEntry
}

type cacheEntry struct {
	at      time.Duration // since boot
	history *availability.History
}

func (a *historyCache) init() { a.lock, a.entries = make(chan struct{}, 1), map[string]cacheEntry{} }

// History returns what present and former members observed during a period, for one guest, or all if guest is "". The
// result may be some seconds old.
func (c *Availability) History(ctx context.Context, from, to time.Time, guest string) (*availability.History, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*queryTimeout)
	defer cancel()
	select {
	case c.cache.lock <- struct{}{}:
		defer func() { <-c.cache.lock }()
	case <-ctx.Done():
		return nil, fmt.Errorf("query the members' availability history: %w", ctx.Err())
	}
	aliases := c.Logs.Aliases()
	if aliases.Involve(guest) {
		guest = ""
	}
	// Truncate the times, so that repeated queries up to "now" hit the cache.
	key := fmt.Sprint(from.Truncate(time.Minute).Unix(), to.Truncate(time.Minute).Unix(), guest, aliases)
	for k, v := range c.cache.entries {
		if c.Boot()-v.at > cacheTTL || len(c.cache.entries) >= maxCacheEntries && k != key {
			delete(c.cache.entries, k)
		}
	}
	if k, ok := c.cache.entries[key]; ok {
		return k.history, nil
	}
	h, err := c.queryAll(ctx, query{From: from, To: to, Guest: guest})
	if err != nil {
		return nil, err
	}
	c.cache.entries[key] = cacheEntry{c.Boot(), h}
	return h, nil
}

// queryAll queries all members concurrently. Sealed copies replace the logs of members that do not respond, and logs
// that have ended.
func (c *Availability) queryAll(ctx context.Context, q query) (*availability.History, error) {
	parent := ctx
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	var records []availability.Record
	for _, member := range c.Others() {
		wg.Go(func() {
			var a response
			if c.Ask(ctx, member, Call, q, &a) != nil {
				return
			}
			r, err := unpack(a)
			if err != nil {
				return
			}
			r.Member = member
			mu.Lock()
			defer mu.Unlock()
			records = append(records, r)
		})
	}
	until := c.until()
	lines, err := c.readLocal(ctx, q)
	wg.Wait()
	if err := parent.Err(); err != nil { // the caller canceled early, and an incomplete result must not be cached
		return nil, fmt.Errorf("query the members' availability history: %w", err)
	}
	if err != nil && len(records) == 0 {
		return nil, err
	}
	if err == nil { // otherwise the disk that holds the copies is failing
		q.Answered = []string{c.Host}
		for _, r := range records {
			q.Answered = append(q.Answered, r.Member)
		}
		sealed, err := c.sealed(parent, q)
		if err != nil {
			return nil, err
		}
		records = append(records, sealed...)
	}
	for i, now := 0, c.Now(); i < len(records); i++ {
		if records[i].Until.After(now) { // its clock is ahead
			records[i].Until = now
		}
	}
	records = append(records, availability.Record{Member: c.Host, Entries: parse(lines), Until: until})
	aliases := c.Logs.Aliases()
	for _, r := range records {
		for i, e := range r.Entries {
			if o := e.Observation; o != nil && aliases.Involve(o.Guest) {
				r.Entries[i].Observation = new(*o)
				r.Entries[i].Observation.Guest = aliases.Current(o.Guest, o.At.UnixMilli())
			}
		}
	}
	return availability.Join(records), nil
}
