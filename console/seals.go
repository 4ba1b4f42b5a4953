package console

import (
	"context"
	"io"
	"net/http"
	"time"
)

// Seals lists the sealed logs that the responding member holds: its own, and copies of all others.
type Seals struct {
	Member string      `json:"member"`
	Logs   []SealedLog `json:"logs"`
	// Findings are the irregularities that it has detected in other members' logs, oldest first.
	Findings []SealFinding `json:"findings"`
}

// SealedLog describes one sealed log.
type SealedLog struct {
	Log    string `json:"log"`    // its directory, on members and in archives
	Origin string `json:"origin"` // its name in signed tree heads
	Member string `json:"member"`
	Kind   string `json:"kind"` // "events" or "reports"
	Key    string `json:"key"`  // the signing key
	// Current is true if a current member writes it.
	Current bool   `json:"current"`
	Records int64  `json:"records"`
	Bytes   int64  `json:"bytes"`
	Root    string `json:"root"`
	// Cosigned is the number of records that Cosigners have signed, most recently at At.
	Cosigned  int64     `json:"cosigned"`
	Cosigners []string  `json:"cosigners"`
	At        time.Time `json:"at,omitzero"`
}

// SealFinding is an irregularity in a member's logs. It raises an alarm until it is accepted.
type SealFinding struct {
	Member   string    `json:"member"`
	Text     string    `json:"text"`
	At       time.Time `json:"at"`
	Accepted bool      `json:"accepted"`
}

// Seals lists the sealed logs.
func (c *Client) Seals(ctx context.Context) (*Seals, error) {
	return call[Seals](ctx, c, http.MethodGet, "/seals", nil)
}

// AcceptRequest gives the reason why a member's logs differ from what it had signed.
type AcceptRequest struct {
	Name     string `json:"name"` // of that member
	Reason   string `json:"reason"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Accepted is the number of findings whose alarms were cleared. The unreachable members in Away keep theirs.
type Accepted struct {
	Member   string   `json:"member"`
	Findings int      `json:"findings"`
	Away     []string `json:"away,omitempty"`
}

// Accept clears the alarms about a member's logs. It must be sent to a different member.
func (c *Client) Accept(ctx context.Context, r AcceptRequest) (*Accepted, error) {
	return call[Accepted](ctx, c, http.MethodPost, "/seals/accept", r)
}

// ArchiveRequest asks for an archive of all sealed logs.
type ArchiveRequest struct {
	For      string `json:"for"` // text chosen by the auditor, which each member records first
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Archive returns the archive as a tar stream, which the caller must close. It is truncated if it ends without the file
// "manifest".
func (c *Client) Archive(ctx context.Context, r ArchiveRequest) (io.ReadCloser, error) {
	return c.stream(ctx, "/seals/archive", r)
}

// stream posts a request whose response is not JSON.
func (c *Client) stream(ctx context.Context, path string, r any) (io.ReadCloser, error) {
	resp, err := c.do(ctx, http.MethodPost, path, r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		return nil, responseError(resp)
	}
	return resp.Body, nil
}
