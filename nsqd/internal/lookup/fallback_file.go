package lookup

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"nsqraft/nsqd/internal/datadir"
)

const (
	// hintFile is the name of the file in the data directory that stores the hints.
	hintFile = "nsqd.members.json"
	// hintFormat is the format version of hintFile. Upstream nsqd ignores the file.
	hintFormat = 1
	// maxHintFile is the maximum size of hintFile in bytes.
	maxHintFile = 1 << 20
)

// savedHints defines the format of hintFile. It has a checksum because nsqd must not connect to a
// damaged address.
type savedHints struct {
	Format   int             `json:"format"`
	Checksum uint32          `json:"crc32"`    // IEEE, of the bytes of Document
	Document json.RawMessage `json:"document"` // hints
}

// hints are the facts that the fallback needs after a restart.
type hints struct {
	Owner      hintOwner                  `json:"nsqd"`
	Configured map[string]hintedMember    `json:"configured"` // by configured address
	Clusters   map[string]memberAddresses `json:"clusters"`   // by ID
}

// A hintOwner describes the nsqd that has learned the hints. They apply to no other nsqd, such as a restored
// backup on a test host.
type hintOwner struct {
	Hostname         string `json:"hostname"` // a test host may have the original's configuration too
	BroadcastAddress string `json:"broadcast_address"`
	TCPPort          int    `json:"tcp_port"`
	HTTPPort         int    `json:"http_port"`
	TLS              bool   `json:"tls"` // an address that was learned without TLS may be forged
}

// A hintedMember is the member to which a configured address has last led.
type hintedMember struct {
	Cluster string `json:"cluster_id"`
	Node    string `json:"node_id"`
}

// encode returns the content of hintFile. Equal hints have the same content.
func (h *hints) encode() []byte {
	document, _ := json.Marshal(h) // plain data
	content, _ := json.Marshal(savedHints{hintFormat, crc32.ChecksumIEEE(document), document})
	return append(content, '\n')
}

// readHints returns an error that wraps fs.ErrNotExist if there is no file.
func readHints(fsys datadir.FS, path string) (*hints, error) {
	info, err := fsys.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxHintFile {
		return nil, fmt.Errorf("it is not a regular file of at most %d bytes", maxHintFile)
	}
	content, err := datadir.ReadFile(fsys, path)
	if err != nil {
		return nil, err
	}
	return decodeHints(content)
}

func decodeHints(content []byte) (*hints, error) {
	var saved savedHints
	if err := json.Unmarshal(content, &saved); err != nil {
		return nil, fmt.Errorf("the file is corrupt: %w", err)
	}
	if saved.Format != hintFormat {
		return nil, fmt.Errorf("the file has format %d, and this version reads format %d", saved.Format, hintFormat)
	}
	if saved.Checksum != crc32.ChecksumIEEE(saved.Document) {
		return nil, errors.New("the file is corrupt: its checksum does not match")
	}

	h := new(hints)
	if err := json.Unmarshal(saved.Document, h); err != nil {
		return nil, fmt.Errorf("the file is corrupt: %w", err)
	}
	return h, nil
}
