package main

import (
	"archive/tar"
	"io"
	"io/fs"
	"os"
	"time"
)

// A file is an entry of a tar archive.
type file struct {
	kind    byte // tar.TypeReg, tar.TypeDir or tar.TypeSymlink
	name    string
	mode    int64
	owner   int // user and group
	content []byte
	target  string // of a symbolic link
}

func regular(name string, mode int64, content []byte) file {
	return file{kind: tar.TypeReg, name: name, mode: mode, content: content}
}

func directory(name string, mode int64, owner int) file {
	return file{kind: tar.TypeDir, name: name + "/", mode: mode, owner: owner}
}

func symlink(name, target string) file {
	return file{kind: tar.TypeSymlink, name: name, mode: 0o777, target: target}
}

// readTree returns the contents of dir in lexical order. All files belong to root and are readable
// by everyone, regardless of the builder's user and umask.
func readTree(dir string) (files []file, err error) {
	tree := os.DirFS(dir)
	err = fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		var f file
		switch {
		case info.IsDir():
			f = directory(name, 0o755, 0)
		case info.Mode()&fs.ModeSymlink != 0:
			f = symlink(name, "")
			f.target, err = fs.ReadLink(tree, name)
		default:
			f = regular(name, 0o644, nil)
			if info.Mode()&0o100 != 0 {
				f.mode = 0o755
			}
			f.content, err = fs.ReadFile(tree, name)
		}
		files = append(files, f)
		return err
	})
	return files, err
}

func writeTar(w io.Writer, files []file, modified time.Time) error {
	archive := tar.NewWriter(w)
	for _, f := range files {
		header := &tar.Header{
			Typeflag: f.kind, Name: f.name, Linkname: f.target, Size: int64(len(f.content)),
			Mode: f.mode, Uid: f.owner, Gid: f.owner, ModTime: modified,
		}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(f.content); err != nil {
			return err
		}
	}
	return archive.Close()
}
