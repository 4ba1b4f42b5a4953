// Package qualify defines the report of a qualification: its checks, the verdict that follows from them, and its table,
// HTML and JSON forms. It is pure and never inspects a host. All text in a report is sanitized when it is added.
package qualify
