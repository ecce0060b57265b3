package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestUsesExistingSubdirectory(t *testing.T) {
	dir := t.TempDir()
	write(t, "", dir, "file")
	if err := os.Mkdir(filepath.Join(dir, "logs"), dirMode); err != nil {
		t.Fatal(err)
	}
	for format, want := range map[string]bool{
		"logs/a": true, "/logs/a": true, "<TOPIC>/a": true,
		"logs": false, "<TOPIC>.log": false, "other/a": false, "file/a": false,
	} {
		o := options{outputDir: dir, filenameFormat: format}
		if got := o.usesExistingSubdirectory(); got != want {
			t.Errorf("%s: got %v, want %v", format, got, want)
		}
	}
}
