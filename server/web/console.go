package web

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// consoleText is the response to GET /api/v1/guests/{name}/console.
type consoleText struct {
	Host string `json:"host"`
	Text string `json:"text"`
	Next string `json:"next"`
}

const (
	// consolePageBytes is how much output the console page shows without JavaScript.
	consolePageBytes = 200 << 10
	// maxKeyBytes limits the input in one request.
	maxKeyBytes = 4096
)

// viewConsole shows a guest's screen, or its serial console if it has none.
func viewConsole(v *pageRequest) (*view, error) { return consoleView(v, false) }

// viewSerial shows a guest's interactive serial console.
func viewSerial(v *pageRequest) (*view, error) { return consoleView(v, true) }

// consoleBody is the data of both pages.
type consoleBody struct {
	Name, Text string
	Screen     bool // the guest has one
	Serial     bool // the page shows the serial console
}

func consoleView(v *pageRequest, serial bool) (*view, error) {
	if !v.who.can(api.TypeOnConsole) {
		return nil, console.Errorf(console.CodeForbidden, "The serial console requires the operator or administrator role.")
	}
	name := v.PathValue("name")
	at := "/guests/" + url.PathEscape(name)
	g, err := cachedGet[*console.Guest](v, at)
	if err != nil {
		return nil, err
	}
	if g.Spec.Screen && !serial {
		return displayView(g), nil
	}
	_, live := v.Context().Value(renderedKey{}).(*rendered) // the script gets the text from its own stream
	log, err := readConsole(v, at, live)
	o := &view{Heading: "Serial console of " + name, Lead: name + " is not running. This is its last output."}
	if g.Primary != "" {
		o.Lead = fmt.Sprintf("%s is running on %s. Output appears once a failover can no longer roll it back.", name, g.Primary)
	}
	switch {
	case err != nil || log.Text != "":
	case g.Spec.Screen:
		o.Lead += " There is no serial output yet. Check the guest's screen."
	default:
		o.Lead += " There is no serial output yet. A Linux guest needs the kernel option `console=ttyS0`."
	}
	text := plainConsoleText(log.Text)
	if live {
		text = ""
	}
	o.Body = consoleBody{Name: name, Text: text, Screen: g.Spec.Screen, Serial: true}
	return o, nil
}

// readConsole returns a guest's serial output. brief reads only enough to learn whether there is any. The full output
// is large, so it is not cached.
func readConsole(v *pageRequest, at string, brief bool) (t consoleText, err error) {
	if brief {
		return cachedOptional[consoleText](v, at+"/console?bytes="+fmt.Sprint(consoleShown))
	}
	ctx, cancel := context.WithTimeout(v.Context(), firstWait)
	defer cancel()
	req := *v
	req.Request = v.WithContext(ctx)
	err = req.get(at+"/console?bytes="+fmt.Sprint(consolePageBytes), &t)
	return t, err
}

// keys forwards input from the console page to the guest.
func (w *Web) keys(rw http.ResponseWriter, r *http.Request) {
	text, err := io.ReadAll(http.MaxBytesReader(rw, r.Body, maxKeyBytes))
	if err == nil {
		body := console.TypeRequest{Text: string(text)}
		err = w.run(r, api.TypeOnConsole.Request(r.PathValue("name"), body), nil)
	}
	writeInputResult(rw, r, err)
}

// writeInputResult writes the response to an input request.
func writeInputResult(rw http.ResponseWriter, r *http.Request, err error) {
	if err != nil {
		e := asError(err)
		rw.Header().Set("Content-Type", "application/json")
		rw.WriteHeader(e.Code.HTTPStatus())
		_ = json.NewEncoder(rw).Encode(map[string]string{"message": errorSentence(e, r.PathValue("name"))})
		return
	}
	rw.WriteHeader(http.StatusNoContent)
}
