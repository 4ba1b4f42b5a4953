// Command build makes the lab's images before the tests, and prints where they are.
//
//	go run ./tests/lab/images/build [-cache DIR] [postgres|orthanc|server|client|vmware]...
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/images"
)

func main() {
	log.SetFlags(0)
	cache := flag.String("cache", artifacts.Shared(""), "where everything is kept")
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	defer cancel()
	if err := build(ctx, *cache, flag.Args()); err != nil {
		cancel()
		log.Fatalln("images:", err)
	}
}

func build(ctx context.Context, cache string, names []string) error {
	cache, err := filepath.Abs(cache)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		names = []string{"postgres", "orthanc", "server", "client"}
	}
	for _, name := range names {
		switch name {
		case "postgres", "orthanc", "server":
			make := map[string]func(context.Context, string, func(string, ...any)) (images.Image, error){
				"postgres": images.Postgres, "orthanc": images.Orthanc, "server": images.Server,
			}[name]
			img, err := make(ctx, cache, log.Printf)
			if err != nil {
				return err
			}
			fmt.Fprintln(os.Stdout, name, img.Disk)
		case "vmware":
			for _, firmware := range []string{"uefi", "bios"} {
				disk, err := images.VMware(ctx, cache, firmware, log.Printf)
				if err != nil {
					return err
				}
				fmt.Fprintln(os.Stdout, name, disk)
			}
		case "client":
			tree, err := images.Client(ctx, cache, log.Printf)
			if err != nil {
				return err
			}
			fmt.Fprintln(os.Stdout, name, tree.Dir)
		default:
			return fmt.Errorf("there is no image %q: postgres, orthanc, server, client and vmware are known", name)
		}
	}
	return nil
}
