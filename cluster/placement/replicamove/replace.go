package replicamove

// GuestMove is the outcome for one guest whose host is replaced.
type GuestMove struct {
	Guest string   `json:"guest"`
	Hosts []string `json:"hosts"` // its new hosts
	Step  string   `json:"step"`  // the action, for users
	// Done is true if the guest no longer uses the old host or, in a plan, will no longer use it.
	Done bool `json:"done"`
	// Problem describes what blocks it, and the remedy.
	Problem string `json:"problem,omitempty"`
}
