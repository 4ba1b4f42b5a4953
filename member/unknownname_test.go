package member

import (
	"errors"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// The command line suggests names from these fields.
func TestErrorsNameWhatIsUnknown(t *testing.T) {
	t.Parallel()
	ctx, a := t.Context(), newLoneSite(t, "a")
	_, err := a.client.Guest(ctx, "legder")
	if e, is := errors.AsType[*console.Error](err); !is || e.UnknownGuest != "legder" || e.UnknownMember != "" {
		t.Errorf("%#v", err)
	}
	_, err = a.client.Maintain(ctx, "nobody", console.MaintenanceRequest{On: true})
	if e, is := errors.AsType[*console.Error](err); !is || e.UnknownMember != "nobody" || e.UnknownGuest != "" {
		t.Errorf("%#v", err)
	}
}
