package api

import (
	"embed"
	"html/template"
	"net/http"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/console"
)

//go:embed templates
var templates embed.FS

var loginTemplate = template.Must(template.ParseFS(templates, "templates/login.html"))

// loginView is what the login page shows.
type loginView struct {
	Host, Name, Next string
	Why, Wrong       string
	Provider         string // the button's label; empty without single sign-on
	// Again makes the browser repeat the request, because it withholds a SameSite cookie after a link from another
	// site.
	Again bool
}

// safeRedirect returns path if it is a local page suitable as the target of a login, and "/" otherwise.
func safeRedirect(path string) string {
	u, err := url.Parse(path)
	if err != nil || u.Scheme != "" || u.Host != "" || !strings.HasPrefix(u.Path, "/") || strings.HasPrefix(path, "//") || strings.ContainsAny(path, "\\\r\n\t") || u.Path == "/login" || u.Path == "/leave" {
		return "/"
	}
	return u.RequestURI()
}

func (s *Server) showLogin(status int, v loginView) page {
	return func(w http.ResponseWriter, _ *http.Request) {
		if s.d != nil {
			v.Host = s.d.Name()
		}
		h := w.Header()
		h.Set("Content-Type", "text/html; charset=utf-8")
		h.Set("Content-Security-Policy", "default-src 'none'; style-src 'self'; img-src 'self'; form-action "+s.formTargets()+"; base-uri 'none'; frame-ancestors 'none'")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if v.Again {
			h.Set("Refresh", "0; url="+v.Next)
		}
		if s.provider != nil {
			v.Provider = s.provider.Button()
		}
		w.WriteHeader(status)
		_ = loginTemplate.Execute(w, v)
	}
}

// formTargets returns the CSP's form-action sources. With single sign-on, one form redirects to the provider.
func (s *Server) formTargets() string {
	if s.provider == nil {
		return "'self'"
	}
	return "'self' https: http://localhost:*"
}

func (s *Server) loginPage(r *http.Request) (any, error) {
	return s.showLogin(http.StatusOK, loginView{Next: safeRedirect(r.URL.Query().Get("next"))}), nil
}

func (s *Server) loginForm(r *http.Request) (any, error) {
	if !sameSite(r) {
		return nil, errCrossSite(r)
	}
	if err := r.ParseForm(); err != nil {
		return nil, console.Errorf(console.CodeInvalid, "the form can't be read: %v", err)
	}
	q := console.LoginRequest{Name: strings.ToLower(strings.TrimSpace(r.PostForm.Get("name"))), Password: r.PostForm.Get("password"), Code: r.PostForm.Get("code"), Cookie: true}
	if strings.HasPrefix(q.Password, "pollux-api1.") {
		q.Token, q.Password = q.Password, ""
	}
	to := safeRedirect(r.PostForm.Get("next"))
	session, u, err := s.openSession(r, q)
	if err != nil {
		e := explain(err)
		return s.showLogin(e.Code.HTTPStatus(), loginView{Name: q.Name, Next: to, Wrong: sentence(e.Message)}), nil
	}
	return page(func(w http.ResponseWriter, r *http.Request) {
		setCookie(w.Header(), session)
		s.attempts.known.remember(w.Header(), u.Name)
		http.Redirect(w, r, to, http.StatusSeeOther)
	}), nil
}

func (s *Server) logoutForm(r *http.Request) (any, error) {
	if _, err := s.logout(r); err != nil {
		return nil, err
	}
	return page(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Del("Set-Cookie")
		setCookie(w.Header(), nil)
		http.Redirect(w, r, "/login", http.StatusSeeOther)
	}), nil
}

// The routes that end the caller's session: the "Log out" button, and the API.
const (
	logoutFormRoute = "POST /leave"
	logoutAPIRoute  = "DELETE /api/v1/session"
)

// forceLogout clears a browser's cookie even if its session is invalid or could not be ended, so that the next person
// at that browser can't use it. It reports whether it has written the response.
func (s *Server) forceLogout(w http.ResponseWriter, r *http.Request, what string, err *console.Error) bool {
	if what != logoutFormRoute && what != logoutAPIRoute || !sameSite(r) {
		return false
	}
	w.Header().Del("Set-Cookie")
	setCookie(w.Header(), nil)
	switch {
	case what == logoutAPIRoute:
		return false
	case err.Code == console.CodeUnauthorized: // there is nothing left to end
		http.Redirect(w, r, "/login", http.StatusSeeOther)
	default:
		s.showLogin(err.Code.HTTPStatus(), loginView{Next: "/", Wrong: sentence("this browser is logged out, but its session could not be ended: " + err.Message)})(w, r)
	}
	return true
}

// toLogin redirects a browser without a valid session to the login page, which then returns it to the requested page.
func (s *Server) toLogin(r *http.Request, err *console.Error) (page, bool) {
	if s.pages.Load() == nil || isAPIPath(r.URL.Path) || err.Code != console.CodeUnauthorized || r.Method != http.MethodGet || !strings.Contains(r.Header.Get("Accept"), "text/html") {
		return nil, false
	}
	if site := r.Header.Get("Sec-Fetch-Site"); (site == "cross-site" || site == "same-site") && r.Header.Get("Cookie") == "" {
		return s.showLogin(http.StatusOK, loginView{Again: true, Next: safeRedirect(r.URL.RequestURI())}), true
	}
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		http.Redirect(w, r, "/login?next="+url.QueryEscape(safeRedirect(r.URL.RequestURI())), http.StatusSeeOther)
	}, true
}

// sentence capitalizes an API message and ends it with a period.
func sentence(text string) string {
	if text == "" {
		return text
	}
	return strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".") + "."
}
