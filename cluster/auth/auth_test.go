package auth

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const fingerprint = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f"

var now = time.Unix(1_800_000_000, 0)

func add(t *testing.T, table *Table, name string, role Role) (Token, User) {
	t.Helper()
	token, u := NewToken(fingerprint, name, role, 7)
	if why := table.Apply(Change{Add: &u}); why != "" {
		t.Fatal(why)
	}
	return token, u
}

func TestAToken(t *testing.T) {
	var table Table
	token, u := add(t, &table, "jane.doe", Operator)
	parsed, err := ParseToken(token.String() + "\n")
	if err != nil || parsed.Name != "jane.doe" || parsed.CAFingerprint != fingerprint {
		t.Fatalf("%+v %v", parsed, err)
	}
	if got, err := table.Who(parsed, now); err != nil || !reflect.DeepEqual(got, u) {
		t.Errorf("%+v %v", got, err)
	}
	// The secret is in no place but the token.
	b, err := json.Marshal(table)
	if err != nil || strings.Contains(string(b), token.String()) || strings.Contains(string(b), fmt.Sprintf("%x", token.Secret)) {
		t.Errorf("%s %v", b, err)
	}
	for name, wrong := range map[string]Token{
		"another secret": {Name: "jane.doe", Secret: append([]byte{token.Secret[0] ^ 1}, token.Secret[1:]...)},
		"a longer one":   {Name: "jane.doe", Secret: append(append([]byte{}, token.Secret...), 0)},
		"no secret":      {Name: "jane.doe"},
		"the hash":       {Name: "jane.doe", Secret: token.hash()},
		"another name":   {Name: "jane", Secret: token.Secret},
	} {
		if got, err := table.Who(wrong, now); !errors.Is(err, ErrToken) {
			t.Errorf("%s: taken for %+v", name, got)
		}
	}
	if got, err := (&Table{}).Who(Token{}, now); !errors.Is(err, ErrToken) {
		t.Errorf("the empty token belongs to %+v", got)
	}
	other, _ := NewToken(fingerprint, "jane.doe", Operator, 7)
	if other.String() == token.String() {
		t.Error("two tokens are one")
	}
}

func TestWhatIsNoToken(t *testing.T) {
	good, _ := NewToken(fingerprint, "x", Viewer, 0)
	text := good.String()
	for _, bad := range []string{
		"", "x", text[1:], text[:len(text)-3], "pollux1." + text[len(tokenPrefix):], text + strings.Repeat("A", maxTokenLen),
		Token{CAFingerprint: fingerprint, Name: "../x", Secret: good.Secret}.String(), text + " x",
	} {
		if got, err := ParseToken(bad); !errors.Is(err, ErrToken) {
			t.Errorf("%q is %+v, %v", bad, got, err)
		}
	}
}

func TestChanges(t *testing.T) {
	var table Table
	_, first := add(t, &table, "x", Viewer)
	refuse := func(what string, c Change) {
		t.Helper()
		if why := table.Apply(c); why == "" {
			t.Errorf("%s was applied", what)
		}
	}
	_, second := NewToken(fingerprint, "x", Administrator, 8)
	bad := second
	bad.Role = "root"
	refuse("nothing", Change{})
	refuse("two things", Change{Add: &second, Remove: &first})
	refuse("a second user of the name", Change{Add: &second})
	refuse("an unknown role", Change{Add: &bad})
	refuse("a name that is a path", Change{Add: &User{Name: "../x", Role: Viewer, Hash: first.Hash}})
	refuse("no hash", Change{Add: &User{Name: "y", Role: Viewer}})
	refuse("a hash in capitals", Change{Add: &User{Name: "y", Role: Viewer, Hash: strings.ToUpper("ab" + first.Hash[2:])}})
	refuse("removal of an unknown user", Change{Remove: &second})
	// A second copy of what was applied is applied.
	if why := table.Apply(Change{Add: &first}); why != "" {
		t.Error(why)
	}
	for range 2 {
		if why := table.Apply(Change{Remove: &first}); why != "" {
			t.Error(why)
		}
	}
	// A late copy neither restores a removed user nor removes a later one.
	refuse("a replayed Add", Change{Add: &first})
	if why := table.Apply(Change{Add: &second}); why != "" {
		t.Error(why)
	}
	if why := table.Apply(Change{Remove: &first}); why != "" || len(table.List()) != 1 || !reflect.DeepEqual(table.List()[0], second) {
		t.Errorf("%q %+v", why, table.List())
	}
}

func TestThereIsAnEnd(t *testing.T) {
	var table Table
	for i := range maxUsers {
		add(t, &table, fmt.Sprint("u", i), Viewer)
	}
	_, more := NewToken(fingerprint, "more", Viewer, 0)
	if table.Apply(Change{Add: &more}) == "" {
		t.Error("users without end")
	}
	for i := range maxTombstones + 7 {
		name := fmt.Sprint("u", i%maxUsers)
		u := table.Users[name]
		table.Apply(Change{Remove: &u})
		add(t, &table, name, Viewer)
	}
	if len(table.Dead) != maxTombstones || table.Check() != nil {
		t.Errorf("%d dead, %v", len(table.Dead), table.Check())
	}
}

func TestCheck(t *testing.T) {
	_, u := NewToken(fingerprint, "x", Viewer, 0)
	for name, table := range map[string]Table{
		"under another name": {Users: map[string]User{"y": u}},
		"no role":            {Users: map[string]User{"x": {Name: "x", Hash: u.Hash}}},
		"dead without end":   {Dead: make([]string, maxTombstones+1)},
	} {
		if table.Check() == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// For any changes in any order, no revoked token becomes valid again, and the table stays well-formed.
func TestNothingComesBack(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var table Table
		var sent []Change
		tokens := map[string]Token{} // by hash
		line := map[string]string{}  // the hash of its user's first token, by that of each
		dead := map[string]bool{}
		for range rapid.IntRange(1, 40).Draw(rt, "steps") {
			name := rapid.SampledFrom([]string{"x", "y"}).Draw(rt, "name")
			token, u := NewToken(fingerprint, name, rapid.SampledFrom(Roles).Draw(rt, "role"), 0)
			c := Change{Add: &u}
			switch old, known := table.Users[name]; {
			case known && rapid.Bool().Draw(rt, "renew"):
				next, r := old.Renew(fingerprint, now, time.Time{}, time.Hour)
				c, tokens[r.Hash], line[r.Hash] = Change{Renew: &r}, next, line[old.Hash]
			case len(sent) > 0 && rapid.Bool().Draw(rt, "copy"):
				c = rapid.SampledFrom(sent).Draw(rt, "which")
			case known && rapid.Bool().Draw(rt, "remove"):
				c = Change{Remove: &old}
			default:
				tokens[u.Hash], line[u.Hash] = token, u.Hash
			}
			sent = append(sent, c)
			if table.Apply(c) == "" && c.Remove != nil {
				dead[line[c.Remove.Hash]] = true
			}
			if err := table.Check(); err != nil {
				rt.Fatal(err)
			}
			for hash, token := range tokens {
				who, err := table.Who(token, now)
				if err == nil && (dead[line[hash]] || line[who.Hash] != line[hash]) {
					rt.Fatalf("%s is %+v again", hash, who)
				}
			}
		}
	})
}

// A token expires at the stated time, and only a client that presents that exact token learns of the expiry.
func TestATokenEnds(t *testing.T) {
	var table Table
	token, u := NewToken(fingerprint, "jane", Viewer, now.Unix())
	u.ExpiresUnix = now.Add(90 * 24 * time.Hour).Unix()
	if why := table.Apply(Change{Add: &u}); why != "" || u.Lifetime() != 90*24*time.Hour {
		t.Fatal(why, u.Lifetime())
	}
	end := time.Unix(u.ExpiresUnix, 0)
	if _, err := table.Who(token, end.Add(-time.Second)); err != nil {
		t.Error(err)
	}
	var ended *ExpiredError
	if _, err := table.Who(token, end); !errors.As(err, &ended) || !errors.Is(err, ErrToken) || ended.User.Name != "jane" || !strings.Contains(err.Error(), "pollux user renew jane") {
		t.Errorf("%v", err)
	}
	other, _ := NewToken(fingerprint, "jane", Viewer, 0)
	if _, err := table.Who(other, end); !errors.Is(err, ErrToken) || errors.As(err, &ended) && err == error(ended) {
		t.Errorf("another client learns of it: %v", err)
	}
	if _, err := table.Open("p", token.Sign("p", nil), end); err == nil {
		t.Error("it still signs")
	}
}

// At all times, either the previous token or the new one is valid.
func TestRenewal(t *testing.T) {
	var table Table
	tokens := []Token{{}}
	tokens[0], _ = add(t, &table, "jane", Operator)
	first := table.Users["jane"]
	renew := func(at time.Time, life, overlap time.Duration) (Renewal, string) {
		token, r := table.Users["jane"].Renew(fingerprint, at, at.Add(life), overlap)
		tokens = append(tokens, token)
		return r, table.Apply(Change{Renew: &r})
	}
	r, why := renew(now, 30*24*time.Hour, time.Hour)
	if why != "" {
		t.Fatal(why)
	}
	if again := table.Apply(Change{Renew: &r}); again != "" {
		t.Errorf("a copy of what was applied: %s", again)
	}
	good := func(at time.Time, want ...bool) {
		t.Helper()
		for i, w := range want {
			u, err := table.Who(tokens[i], at)
			if _, signed := table.Open("p", tokens[i].Sign("p", []byte("x")), at); (err == nil) != w || (signed == nil) != w || w && u.Role != Operator {
				t.Errorf("token %d at %v: %+v, %v, signs: %v", i, at.Sub(now), u, err, signed)
			}
		}
	}
	good(now.Add(time.Hour-time.Second), true, true)
	good(now.Add(time.Hour), false, true)
	if _, err := table.Who(tokens[0], now.Add(time.Hour)); err == nil || !strings.Contains(err.Error(), "use the new one") {
		t.Errorf("%v", err)
	}
	// One that was renewed twice in a hurry is good until its own end; what has ended is forgotten.
	if _, why := renew(now.Add(time.Minute), time.Hour, 24*time.Hour); why != "" {
		t.Fatal(why)
	}
	good(now.Add(2*time.Minute), true, true, true)
	if _, why := renew(now.Add(2*time.Hour), time.Hour, 24*time.Hour); why != "" {
		t.Fatal(why)
	}
	good(now.Add(2*time.Hour), false, true, false, true)
	if n := len(table.Users["jane"].Former); n != 1 {
		t.Errorf("%d former tokens", n)
	}
	for why == "" {
		_, why = renew(now.Add(2*time.Hour), time.Hour, time.Minute)
		if len(tokens) > 20 {
			t.Fatal("renewals without end")
		}
	}
	if !strings.Contains(why, "still good") || len(table.Users["jane"].Former) != maxFormerTokens {
		t.Errorf("%s, %d", why, len(table.Users["jane"].Former))
	}
	// Of two renewals at once the second is refused, and an early copy changes nothing.
	if why := table.Apply(Change{Renew: &r}); why == "" {
		t.Error("the first renewal again")
	}
	if err := table.Check(); err != nil {
		t.Error(err)
	}
	// Who removes the user by what he knew before the renewals removes all his tokens.
	if why := table.Apply(Change{Remove: &first}); why != "" {
		t.Error(why)
	}
	good(now.Add(2*time.Hour), make([]bool, len(tokens))...)
}

func TestSigned(t *testing.T) {
	var table Table
	token, u := add(t, &table, "jane", Operator)
	other, _ := add(t, &table, "joe", Operator)
	s := token.Sign("order", []byte("stop"))
	if who, err := table.Open("order", s, now); err != nil || !reflect.DeepEqual(who, u) {
		t.Errorf("%+v %v", who, err)
	}
	if strings.Contains(string(s.Signature), string(token.Secret)) {
		t.Error("the signature reveals the secret")
	}
	forged := other.Sign("order", []byte("stop"))
	forged.User = "jane"
	changed, anonymous := s, s
	changed.Body, anonymous.User = []byte("start"), "jim"
	for name, bad := range map[string]Signed{"another's": forged, "changed": changed, "anonymous": anonymous, "empty": {}, "no signature": {User: "jane", Body: s.Body}} {
		if who, err := table.Open("order", bad, now); err == nil {
			t.Errorf("%s: by %s", name, who.Name)
		}
	}
	if _, err := table.Open("another purpose", s, now); err == nil {
		t.Error("signed for another purpose")
	}
	u = table.Users["jane"]
	u.Key = "" // made by a member of the version before
	table.Users["jane"] = u
	if _, err := table.Open("order", s, now); err == nil {
		t.Error("a user without a key has signed")
	}
}

func TestTheSecondOfTwoMutualRemovalsIsRefused(t *testing.T) {
	var table Table
	_, ada := NewToken("", "ada", Administrator, 1)
	_, bob := NewToken("", "bob", Administrator, 1)
	for _, c := range []Change{{Add: &ada}, {Add: &bob}, {Remove: &bob, Remaining: []string{ada.Origin()}}} {
		if refused := table.Apply(c); refused != "" {
			t.Fatal(refused)
		}
	}
	if table.Apply(Change{Remove: &ada, Remaining: []string{bob.Origin()}}) == "" || len(table.List()) != 1 {
		t.Errorf("remaining: %+v", table.List())
	}
}
