package ipc

import (
	"fmt"
	"slices"
	"testing"
)

func TestValidAddresses(t *testing.T) {
	s := Status{Addresses: []Address{
		{0, "10.0.0.5"}, {0, "10.0.0.5"}, {0, "<b>"}, {0, "fe80::1%\x1b[2J"}, {-1, "10.0.0.6"}, {2, "10.0.0.7"}, {1, "2001:DB8:0::1"},
	}}
	if got, want := s.ValidAddresses(2), []Address{{0, "10.0.0.5"}, {1, "2001:db8::1"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for i := range 200 {
		s.Addresses = append(s.Addresses, Address{0, fmt.Sprintf("10.0.1.%d", i)})
	}
	if got := s.ValidAddresses(2); len(got) != MaxAddresses+1 {
		t.Errorf("%d addresses", len(got))
	}
}
