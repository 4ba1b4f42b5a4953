package ipc

// CommandDamage simulates a hardware error in a page of guest memory.
const CommandDamage = "damage"

// DamageRefused is the Cause of the FactNotice with which a process rejects a CommandDamage.
const DamageRefused = "damage-refused"

// PageBytes is the size of a page of guest memory.
const PageBytes = 4096

// AnyPage lets the process choose the page.
const AnyPage = -1

// The required state of the page on a primary: unchanged since the last checkpoint, or written since.
const (
	PageClean = "clean"
	PageDirty = "dirty"
)

// Damage selects the page to damage.
type Damage struct {
	Page  int    `json:"page"`            // index in guest memory, or AnyPage
	State string `json:"state,omitempty"` // PageClean, PageDirty, or empty for either
	// Quiet leaves the error undetected until the page is accessed. Otherwise it is reported at once, like an error
	// found by memory scrubbing.
	Quiet bool `json:"quiet,omitempty"`
}
