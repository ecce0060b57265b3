// Image writes a container image to standard output, as one reproducible archive that is both an
// OCI image layout and a file for "docker load". It needs no container engine.
//
//	image [-busybox FILE] -arch GOARCH -version V -revision R ROOT NAME:TAG...
//
// ROOT is the root file system that deploy/docker/root.sh creates. By default, the image runs as
// user 65532 and has no shell. With -busybox, it runs as root and has the users and directories of
// Alpine Linux and the commands of that static BusyBox binary, like upstream NSQ's image.
// SOURCE_DATE_EPOCH sets all timestamps.
package main

import (
	"bufio"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"
)

func main() {
	log.SetFlags(0)
	if err := run(); err != nil {
		log.Fatalf("build the image: %v", err)
	}
}

func run() error {
	var img image
	flag.StringVar(&img.arch, "arch", "amd64", "architecture of the programs")
	flag.StringVar(&img.version, "version", "dev", "version label")
	flag.StringVar(&img.revision, "revision", "unknown", "revision label")
	flag.StringVar(&img.busybox, "busybox", "", "static BusyBox binary; selects the upstream-compatible variant")
	flag.Parse()
	if flag.NArg() < 2 {
		return errors.New("a root directory and at least one NAME:TAG are required")
	}
	epoch, err := strconv.ParseInt(cmp.Or(os.Getenv("SOURCE_DATE_EPOCH"), "0"), 10, 64)
	if err != nil {
		return fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	img.root = flag.Arg(0)
	img.names = flag.Args()[1:]
	img.created = time.Unix(epoch, 0).UTC()
	out := bufio.NewWriter(os.Stdout)
	if err := img.write(out); err != nil {
		return err
	}
	return out.Flush()
}
