package sessions

// CookieName is the name of the session cookie. Its prefix restricts it to one host, over TLS (RFC 6265bis, section
// 4.1.3.2).
const CookieName = "__Host-pollux"
