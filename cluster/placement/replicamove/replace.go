package replicamove

// GuestMove is what becomes of one guest whose host is replaced.
type GuestMove struct {
	Guest string   `json:"guest"`
	Hosts []string `json:"hosts"` // that it gets
	Step  string   `json:"step"`  // what is done about it, for people
	// Done says that it has nothing to do with the old host any more. In a plan: that it will have nothing.
	Done bool `json:"done"`
	// Problem is what is in the way, and how it is put right.
	Problem string `json:"problem,omitempty"`
}
