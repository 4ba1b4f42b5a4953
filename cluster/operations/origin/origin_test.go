package origin

import (
	"reflect"
	"strings"
	"testing"
)

func TestAnOriginReachesAnotherMembersEvent(t *testing.T) {
	o := Origin{OperationID: NewOperationID(), Address: Socket, ForwardedFor: "a&b=c\n" + strings.Repeat("x", 20000), Session: "mine", UID: "0", LoginUID: "1001"}
	detail := map[string]any{"session": "another"}
	Decode(o.Encode()).AddTo(detail)
	want := map[string]any{
		"order_id": o.OperationID, "address": Socket, "forwarded_for": `a&b=c\n` + strings.Repeat("x", 190) + "…", "session": "another", "own_session": "mine",
		"uid": uint64(0), "login_uid": uint64(1001),
	}
	if !reflect.DeepEqual(detail, want) {
		t.Errorf("%v, want %v", detail, want)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add("uid=-1&address=%00%zz;order_id=" + strings.Repeat("y", 300))
	f.Fuzz(func(t *testing.T, header string) {
		o := Decode(header)
		if again := Decode(o.Encode()); again != o || len(o.OperationID) > maxTextBytes {
			t.Errorf("%+v, and then %+v", o, again)
		}
	})
}
