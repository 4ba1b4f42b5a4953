package auth

// CallerKey is the context key of a request's authenticated User.
type CallerKey struct{}
