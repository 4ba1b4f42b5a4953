package invented

import "time"

// withAccount gives the logged-in user an account with a password, one-time codes and a token.
func (s *Site) withAccount(now time.Time) *Site {
	const secret = "JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP"
	return s.Set("/session/account", M{
		"user":    M{"name": "anna", "role": "administrator", "logins": []string{"token", "password", "one-time code"}, "expires": now.AddDate(0, 3, 0), "former_until": now.AddDate(0, 0, 5)},
		"session": "s1",
		"sessions": []M{
			{"id": "s2", "user": "anna", "way": "password", "from": "10.20.7.31", "at": "b", "begun": now.Add(-9 * time.Hour), "ends": now.Add(3 * time.Hour)},
			{"id": "s1", "user": "anna", "way": "password", "from": "10.20.7.14", "at": "a", "begun": now.Add(-time.Hour), "ends": now.Add(11 * time.Hour)},
		},
	}).Set("/deleted-guests", []M{{"guest": "old-pacs", "points": 12, "newest": now.AddDate(0, 0, -9), "bytes": 840 << 30}}).Set("/incidents", M{"incidents": []M{}}).Set("/login-policy", M{}).Set("/sessions", []M{
		{"id": "s3", "user": "ben", "way": "password", "from": "10.20.7.31", "at": "b", "begun": now.Add(-2 * time.Hour), "ends": now.Add(10 * time.Hour)},
		{"id": "s4", "user": "carla", "way": "directory", "from": "10.20.7.9", "at": "a", "begun": now.Add(-time.Hour), "ends": now.Add(11 * time.Hour)},
	}).Set("/session/codes", M{"secret": secret, "uri": "otpauth://totp/Pollux%20ward:anna?secret=" + secret + "&issuer=Pollux%20ward"})
}
