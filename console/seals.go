package console

import (
	"context"
	"io"
	"net/http"
	"time"
)

// Seals are the sealed logs that the asked member holds, its own and the copies of all others.
type Seals struct {
	Member string      `json:"member"`
	Logs   []SealedLog `json:"logs"`
	// Findings are what it has found other members to have done to their logs, oldest first.
	Findings []SealFinding `json:"findings"`
}

// SealedLog is one of them.
type SealedLog struct {
	Log    string `json:"log"`    // its directory, on members and in archives
	Origin string `json:"origin"` // its name in heads
	Member string `json:"member"`
	Kind   string `json:"kind"` // "events" or "reports"
	Key    string `json:"key"`  // that signs it
	// Current says that a member of the cluster writes it.
	Current bool   `json:"current"`
	Records int64  `json:"records"`
	Bytes   int64  `json:"bytes"`
	Root    string `json:"root"`
	// Cosigned is how many of the records the Cosigners have vouched for, the last of them At.
	Cosigned  int64     `json:"cosigned"`
	Cosigners []string  `json:"cosigners"`
	At        time.Time `json:"at,omitzero"`
}

// SealFinding is something that a member has done to its logs. It is an alarm until it is accepted.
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

// AcceptRequest says why a member's logs are not what it had signed.
type AcceptRequest struct {
	Name     string `json:"name"` // of that member
	Reason   string `json:"reason"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Accepted tells how many findings are no alarm any more. Members that are Away keep theirs.
type Accepted struct {
	Member   string   `json:"member"`
	Findings int      `json:"findings"`
	Away     []string `json:"away,omitempty"`
}

// Accept ends the alarms about what a member has done to its logs. It has to be asked of another member.
func (c *Client) Accept(ctx context.Context, r AcceptRequest) (*Accepted, error) {
	return call[Accepted](ctx, c, http.MethodPost, "/seals/accept", r)
}

// ArchiveRequest asks for an archive of all sealed logs.
type ArchiveRequest struct {
	For      string `json:"for"` // the auditor's own words, which each member records first
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Archive returns the archive as a tar file, which has to be closed. If that ends without the file "manifest", it has broken off.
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
		return nil, answeredError(resp)
	}
	return resp.Body, nil
}
