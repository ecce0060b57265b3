package main

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
)

// user is the user and group of the default variant. Dockerfile and the manifests use the same ID.
const user = 65532

const mediaPrefix = "application/vnd.oci.image."

// An image describes the image to build.
type image struct {
	root                    string   // directory
	busybox                 string   // file; empty for the default variant
	names                   []string // NAME:TAG
	arch, version, revision string
	created                 time.Time
}

// The following types are the parts of the OCI image specification that the archive uses.

type descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

func (d descriptor) path() string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }

type index struct {
	SchemaVersion int          `json:"schemaVersion"`
	Manifests     []descriptor `json:"manifests"`
}

type manifest struct {
	SchemaVersion int          `json:"schemaVersion"`
	MediaType     string       `json:"mediaType"`
	Config        descriptor   `json:"config"`
	Layers        []descriptor `json:"layers"`
}

type config struct {
	Created      time.Time `json:"created"`
	Architecture string    `json:"architecture"`
	OS           string    `json:"os"`
	Process      process   `json:"config"`
	RootFS       struct {
		Type    string   `json:"type"`
		DiffIDs []string `json:"diff_ids"` // digests of the uncompressed layers
	} `json:"rootfs"`
}

type process struct {
	User                   string `json:",omitempty"`
	WorkingDir, StopSignal string
	Env, Cmd               []string
	ExposedPorts           map[string]struct{}
	Labels                 map[string]string
}

// A dockerManifest is an entry of manifest.json, which Docker's classic image store reads.
type dockerManifest struct {
	Config           string
	RepoTags, Layers []string
}

// variant returns the layers and the process settings of the image.
func (img *image) variant() ([][]file, process, error) {
	p := process{
		WorkingDir: "/data", StopSignal: "SIGTERM",
		ExposedPorts: map[string]struct{}{"4150/tcp": {}, "4151/tcp": {}, "4160/tcp": {}, "4161/tcp": {}, "4162/tcp": {}, "4171/tcp": {}},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "nsqraft",
			"org.opencontainers.image.description": "Drop-in replacement for NSQ with a replicated, fault-tolerant lookup service",
			"org.opencontainers.image.licenses":    "MIT",
			"org.opencontainers.image.version":     img.version,
			"org.opencontainers.image.revision":    img.revision,
		},
	}
	programs, err := readTree(img.root)
	if err != nil {
		return nil, p, err
	}
	tmp := directory("tmp", 0o1777, 0)
	if img.busybox == "" {
		p.User = fmt.Sprintf("%d:%[1]d", user)
		p.Env = []string{"PATH=/usr/local/bin:/bin"}
		p.Cmd = []string{"/nsqlookupd"}
		// A named volume inherits the owner of the directory that it is first mounted on.
		return [][]file{programs, {directory("data", 0o755, user), tmp}}, p, nil
	}
	p.Env = []string{"PATH=" + alpinePath}
	p.Cmd = []string{"/bin/sh"}
	p.ExposedPorts["4170/tcp"] = struct{}{}
	p.Labels["org.opencontainers.image.licenses"] = "MIT AND GPL-2.0-only"
	shell, err := busyboxFiles(img.busybox, img.arch)
	return [][]file{programs, slices.Concat(alpineFiles(), shell, []file{directory("data", 0o755, 0), tmp})}, p, err
}

// write writes the archive to w.
func (img *image) write(w io.Writer) error {
	var refs []reference
	for _, name := range img.names {
		ref, err := parseReference(name)
		if err != nil {
			return err
		}
		refs = append(refs, ref)
	}
	layers, process, err := img.variant()
	if err != nil {
		return err
	}
	files := []file{directory("blobs", 0o755, 0), directory("blobs/sha256", 0o755, 0)}
	addBlob := func(mediaType string, content []byte) descriptor {
		d := descriptor{MediaType: mediaPrefix + mediaType, Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(content)), Size: len(content)}
		files = append(files, regular(d.path(), 0o644, content))
		return d
	}

	c := config{Created: img.created, Architecture: img.arch, OS: "linux", Process: process}
	c.RootFS.Type = "layers"
	m := manifest{SchemaVersion: 2, MediaType: mediaPrefix + "manifest.v1+json"}
	var docker dockerManifest
	for _, layer := range layers {
		compressed, diffID, err := compress(layer, img.created)
		if err != nil {
			return err
		}
		d := addBlob("layer.v1.tar+gzip", compressed)
		m.Layers = append(m.Layers, d)
		docker.Layers = append(docker.Layers, d.path())
		c.RootFS.DiffIDs = append(c.RootFS.DiffIDs, diffID)
	}
	m.Config = addBlob("config.v1+json", encode(c))
	docker.Config = m.Config.path()

	d := addBlob("manifest.v1+json", encode(m))
	all := index{SchemaVersion: 2}
	for _, ref := range refs {
		d.Annotations = map[string]string{"io.containerd.image.name": ref.qualified(), "org.opencontainers.image.ref.name": ref.String()}
		all.Manifests = append(all.Manifests, d)
		docker.RepoTags = append(docker.RepoTags, ref.String())
	}
	return writeTar(w, append(files,
		regular("index.json", 0o644, encode(all)),
		regular("manifest.json", 0o644, encode([]dockerManifest{docker})),
		regular("oci-layout", 0o644, []byte(`{"imageLayoutVersion":"1.0.0"}`)),
	), img.created)
}

// compress returns files as a gzipped tar archive, and the digest of the uncompressed archive.
func compress(files []file, modified time.Time) (compressed []byte, diffID string, err error) {
	var buf bytes.Buffer
	zip := gzip.NewWriter(&buf)
	sum := sha256.New()
	if err := writeTar(io.MultiWriter(zip, sum), files, modified); err != nil {
		return nil, "", err
	}
	err = zip.Close()
	return buf.Bytes(), fmt.Sprintf("sha256:%x", sum.Sum(nil)), err
}

func encode[T index | manifest | config | []dockerManifest](v T) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // these types fail only for a year above 9999
	}
	return b
}

// A reference is the name and tag of an image.
type reference struct{ name, tag string }

var referenceSyntax = regexp.MustCompile(`^((?:[\w.-]+(?::\d+)?/)?[a-z0-9][a-z0-9._/-]*)(?::(\w[\w.-]{0,127}))?$`)

func parseReference(s string) (reference, error) {
	parts := referenceSyntax.FindStringSubmatch(s)
	if parts == nil {
		return reference{}, fmt.Errorf("%q is not an image name such as nsqraft:latest", s)
	}
	return reference{parts[1], cmp.Or(parts[2], "latest")}, nil
}

func (r reference) String() string { return r.name + ":" + r.tag }

// qualified returns the name under which a kubelet and Docker look the image up. containerd stores
// an imported name verbatim, so it would not find the image under a short name.
func (r reference) qualified() string {
	registry, path, found := strings.Cut(r.name, "/")
	if !found || (!strings.ContainsAny(registry, ".:") && registry != "localhost") {
		registry, path = "docker.io", r.name
	}
	if registry == "docker.io" && !strings.Contains(path, "/") {
		path = "library/" + path
	}
	return registry + "/" + path + ":" + r.tag
}
