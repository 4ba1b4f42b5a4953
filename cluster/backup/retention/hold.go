package retention

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Hold stops the deletion of a guest's restore points, or of all.
type Hold struct {
	Guest  string    `json:"guest,omitempty"` // empty: the whole cluster
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	Since  time.Time `json:"since"`
}

// Level returns the cluster level that the document needs.
func (Hold) Level() int { return Level }

// Scope names what is held.
func (h Hold) Scope() string {
	if h.Guest == "" {
		return "all guests"
	}
	return "guest " + h.Guest
}

// Text describes the hold.
func (h Hold) Text() string { return "the restore points of " + h.Scope() + " are on hold" }

// Remedy explains how to release the hold.
func (h Hold) Remedy() string {
	if h.Guest == "" {
		return "none is deleted until you run `pollux backup release --all`"
	}
	return fmt.Sprintf("none is deleted until you run `pollux backup release %s`", textfmt.Shell(h.Guest))
}

// Notice records that a user has shortened a retention or released a hold. It raises an alarm for NoticeTime.
type Notice struct {
	At    time.Time `json:"at"` // on the retention clock, and unique
	Guest string    `json:"guest,omitempty"`
	Text  string    `json:"text"`
}

// NoticeTime is long enough for receivers that are only open during office hours.
const NoticeTime = 24 * time.Hour
