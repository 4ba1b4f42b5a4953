package loads

import (
	"context"
	"fmt"
	"strings"
)

// webScript serves random files: with sendfile on port 80, and with TLS on port 443.
const webScript = `mkdir /www; cd /www
for i in $(seq 16); do head -c 1048576 /dev/urandom >large$i; done
for i in $(seq 64); do head -c 65536 /dev/urandom >small$i; done
openssl req -config /dev/null -x509 -newkey ed25519 -noenc -subj /CN=guest -keyout /key -out /certificate 2>/dev/null
openssl s_server -quiet -WWW -accept 443 -key /key -cert /certificate >/dev/null 2>&1 &
httpd; cd /
`

// download returns a case that fetches the files of one of curl's URL patterns, each on a new connection.
func (b bulk) download(name, urls string, sizeMiB int) Case {
	return Case{Name: name, Unit: "MiB/s", Requests: sizeMiB, Measure: func(ctx context.Context) (Result, error) {
		out, err := b.run(ctx, nil, "curl", "--silent", "--show-error", "--fail", "--insecure", "--output", "/dev/null",
			"--write-out", `%{size_download} %{time_total}\n`, urls)
		if err != nil {
			return Result{}, err
		}
		var bytes, seconds float64
		for line := range strings.Lines(string(out)) {
			var size, took float64
			if _, err := fmt.Sscan(line, &size, &took); err != nil {
				return Result{}, fmt.Errorf("parse curl's output: %w: %.300s", err, line)
			}
			bytes, seconds = bytes+size, seconds+took
		}
		if bytes != float64(sizeMiB*mib) {
			return Result{}, fmt.Errorf("curl received %.0f bytes instead of %d MiB", bytes, sizeMiB)
		}
		return Result{Rate: bytes / mib / seconds}, nil
	}}
}
