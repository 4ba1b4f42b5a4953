package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) imageCommand() *cobra.Command {
	return commandGroup("image", "Manage the library of ISO images, OVAs and disk images", `The cluster copies an ISO image to the hosts that need it. To put one into a guest's CD-ROM drive, specify library:NAME
instead of a path. An OVA or a disk image stays on the host that it was uploaded to, whose web console imports it.`, p.imageUploadCommand(), p.imageListCommand(), p.imageDeleteCommand())
}

func (p *app) imageUploadCommand() *cobra.Command {
	var r console.UploadImageRequest
	cmd := &cobra.Command{
		Use: "upload FILE", Short: "Upload an image to the library", Args: cobra.ExactArgs(1),
		Long: `Streams FILE to this host, or to the host named by --api. An ISO image can have up to 32 GiB, an OVA or a disk image 4 TiB.
The upload is refused if it would take disk space that is reserved for guests. An interrupted upload leaves nothing behind.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			r.Name, r.Operator = cmp.Or(r.Name, filepath.Base(args[0])), operator()
			image, err := p.uploadImage(cmd, args[0], r)
			if err == nil {
				p.warnOfThinDisks(cmd, image.Hosts)
			}
			return p.respond(cmd, image, err, func(w io.Writer) {
				markDryRun(w, r.DryRun)
				fmt.Fprintf(w, "image %s uploaded, %s\n", textfmt.Text(image.Name), bytesText(uint64(image.SizeBytes)))
				if image.SHA256 != "" {
					fmt.Fprintln(w, "SHA-256:", textfmt.Text(image.SHA256))
				}
				if image.Kind == images.ISO {
					fmt.Fprintln(w, "use it with:", textfmt.Shell("--cdrom", image.Medium()))
				}
			})
		},
	}
	cmd.Flags().StringVar(&r.Name, "name", "", "name in the library (default: the file's name)")
	cmd.Flags().StringVar(&r.SHA256, "sha256", "", "refuse the file unless it has this checksum")
	dryRunFlag(cmd.Flags(), &r.DryRun)
	return p.withOutput(cmd)
}

func (p *app) uploadImage(cmd *cobra.Command, path string, r console.UploadImageRequest) (*console.Image, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, usagef("%s is not a regular file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if r.SizeBytes, err = f.Seek(0, io.SeekEnd); err != nil {
		return nil, err
	}
	if _, err := images.New(r.Name, r.SizeBytes, r.SHA256); err != nil {
		return nil, usagef("%w", err)
	}
	// A rejection in the middle of a request may reach the client only as a connection reset, so do a dry run first.
	check := r
	check.DryRun = true
	image, err := p.client().UploadImage(cmd.Context(), check, io.NewSectionReader(f, 0, r.SizeBytes))
	if err != nil || r.DryRun {
		return image, err
	}
	file := &uploadReader{file: io.NewSectionReader(f, 0, r.SizeBytes)}
	if terminalSize(cmd.ErrOrStderr()) != nil {
		file.progress = newProgress(cmd.ErrOrStderr())
	}
	image, err = p.client().UploadImage(cmd.Context(), r, file)
	if failed := file.end(); failed != nil {
		return nil, failed
	}
	if code := exitCode(err); err != nil && (code == exitUnavailable || code == exitUnknown) && file.sent < r.SizeBytes {
		return nil, fmt.Errorf("the upload was interrupted, and nothing was stored; `pollux events` shows the reason if the host refused it (%s)", err.Error())
	}
	return image, err
}

// uploadReader shows the progress of a file that the HTTP client reads in its own goroutine.
type uploadReader struct {
	mu       sync.Mutex
	file     *io.SectionReader
	progress *progress // nil if no progress is shown
	sent     int64
	failed   error
	ended    bool
}

func (u *uploadReader) Read(p []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.ended {
		return 0, os.ErrClosed
	}
	n, err := u.file.Read(p)
	if u.sent += int64(n); u.progress != nil {
		u.progress.update(u.sent, u.file.Size())
	}
	if err != io.EOF {
		u.failed = err
	}
	return n, err
}

// end makes further reads fail, and returns the file's read error, if any.
func (u *uploadReader) end() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.ended = true; u.progress != nil {
		u.progress.end()
	}
	return u.failed
}

func (p *app) imageListCommand() *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use: "list", Short: "List the images, their copies and the guests that use them", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := requestContext(cmd)
			defer cancel()
			all, err := p.client().Images(ctx)
			return p.respond(cmd, &all, err, func(w io.Writer) {
				rows := [][]string{{"IMAGE", "SIZE", "SHA-256", "HOSTS", "GUESTS"}}
				var notes []string
				for _, i := range all {
					rows = append(rows, []string{i.Name, bytesText(uint64(i.SizeBytes)), fmt.Sprintf("%.12s", i.SHA256), cmp.Or(strings.Join(i.Hosts, ","), "none"), textfmt.Some(i.Guests, 4)})
					for _, c := range i.Pending {
						notes = append(notes, i.Name+": "+i.Describe(c))
					}
				}
				table(w, rows)
				for _, note := range notes {
					fmt.Fprintln(w, textfmt.Text(note))
				}
			})
		},
	})
}

func (p *app) imageDeleteCommand() *cobra.Command {
	var yes bool
	cmd := withDryRun(&cobra.Command{
		Use: "delete IMAGE", Short: "Delete an image that no guest uses", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := strings.TrimPrefix(args[0], images.Prefix)
			r := console.DeleteImageRequest{Operator: operator(), DryRun: true}
			image, err := p.client().DeleteImage(cmd.Context(), name, r)
			if r.DryRun = isDryRun(cmd); err == nil && !r.DryRun {
				if r.Confirm, err = confirm(cmd, yes, "image", name, "This deletes "+name+" from all hosts"); err == nil {
					image, err = p.client().DeleteImage(cmd.Context(), name, r)
				}
			}
			return p.respond(cmd, image, err, func(w io.Writer) {
				markDryRun(w, r.DryRun)
				fmt.Fprintf(w, "image %s deleted\n", textfmt.Text(name))
			})
		},
	})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	return p.withOutput(cmd)
}
