package auth

import "testing"

func TestRoleChanges(t *testing.T) {
	var table Table
	_, ada := NewToken("", "ada", Administrator, 1)
	_, ben := NewToken("", "ben", Administrator, 1)
	set := func(u User, after uint64, role Role, remaining ...string) Change {
		return Change{SetRole: &RoleChange{Name: u.Name, Origin: u.Origin(), After: after, Role: role}, Remaining: remaining}
	}
	for i, step := range []struct {
		change  Change
		applied bool
	}{
		{Change{Add: &ada}, true}, {Change{Add: &ben}, true},
		{set(ada, 0, "king"), false},
		{set(ada, 0, Viewer, ben.Origin()), true},
		{set(ada, 0, Viewer, ben.Origin()), true},  // a duplicate
		{set(ben, 0, Viewer, ada.Origin()), false}, // each was to remain for the other
		{Change{Remove: &ben, Remaining: []string{ada.Origin()}}, false},
		{set(ada, 1, Operator), true},
		{set(ada, 0, Viewer, ben.Origin()), false}, // a late duplicate
	} {
		if why := table.Apply(step.change); (why == "") != step.applied {
			t.Errorf("step %d: %q", i, why)
		}
	}
	if table.Users["ada"].Role != Operator || table.Users["ben"].Role != Administrator {
		t.Errorf("%+v", table.Users)
	}
}
