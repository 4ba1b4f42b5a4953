package raftstate

import (
	"reflect"
	"strings"
	"testing"
)

func TestIdentity(t *testing.T) {
	var i Identity
	if n := reflect.TypeFor[Identity]().NumField() - 1; len(i.Fields()) != n {
		t.Errorf("%d of %d texts have a name", len(i.Fields()), n)
	}
	for _, text := range i.Fields() {
		if err := i.Set(text.Name, "the "+text.Name); err != nil || *text.Text != "the "+text.Name {
			t.Errorf("%s: %q, %v", text.Name, *text.Text, err)
		}
	}
	if err := i.Set("colour", "red"); err == nil || !strings.Contains(err.Error(), "chassis-asset") {
		t.Error(err)
	}
	s := spec()
	s.Identity = i
	s.Identity.UUID = "5C1D3B0E-52a7-4a8e-9d55-0c1f6f1f7a10"
	if err := s.Validate(); err != nil {
		t.Error(err)
	}
	for _, bad := range []Identity{{UUID: "5c1d3b0e52a74a8e9d550c1f6f1f7a10"}, {Serial: "a\x00b"}, {Product: "two\nlines"}, {BoardAsset: "\xff"}, {Family: strings.Repeat("x", 256)}} {
		s.Identity = bad
		if s.Validate() == nil {
			t.Errorf("%+v is taken", bad)
		}
	}
}
