package datapath

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/datadir"
)

const (
	// policyFormat is the format version of the policy file. It is independent of dataFormat, because
	// upstream nsqd can ignore the file.
	policyFormat = 1
	// maxPolicyFile is the maximum size of the policy file in bytes.
	maxPolicyFile = 2 * wire.MaxSubscriptionEvent
)

// savedPolicies defines the format of the policy file. It has a checksum because one wrong digit in a
// limit could discard messages.
type savedPolicies struct {
	Format   int             `json:"format"`
	Checksum uint32          `json:"crc32"`    // IEEE, of the bytes of Document
	Document json.RawMessage `json:"document"` // wire.Policies
}

func writePolicyFile(fsys datadir.FS, path string, p *wire.Policies) error {
	document, err := json.Marshal(p)
	if err != nil {
		return err
	}
	content, err := json.Marshal(savedPolicies{policyFormat, crc32.ChecksumIEEE(document), document})
	if err != nil {
		return err
	}
	return datadir.ReplaceFile(fsys, path, append(content, '\n'))
}

// readPolicyFile returns an error that wraps fs.ErrNotExist if there is no file.
func readPolicyFile(fsys datadir.FS, path string) (*wire.Policies, error) {
	if info, err := fsys.Stat(path); err == nil && info.Size() > maxPolicyFile {
		return nil, fmt.Errorf("the file is corrupt: it has %d bytes, and the maximum is %d", info.Size(), maxPolicyFile)
	}
	content, err := datadir.ReadFile(fsys, path)
	if err != nil {
		return nil, err
	}
	if format := formatOf(content); format > policyFormat {
		return nil, fmt.Errorf("the file was written by a later version of nsqd (format %d; this version reads up to format %d)",
			format, policyFormat)
	}

	var saved savedPolicies
	p := new(wire.Policies)
	if err = json.Unmarshal(content, &saved); err == nil {
		err = json.Unmarshal(saved.Document, p)
	}
	if err == nil && saved.Checksum != crc32.ChecksumIEEE(saved.Document) {
		err = errors.New("its checksum does not match")
	}
	if err != nil {
		return nil, fmt.Errorf("the file is corrupt: %w", err)
	}
	return p, nil
}

// decodePolicies decodes wire.Policies.List. unsupported has one error for each policy with a setting
// or value of a later version. Such a policy becomes an exemption, because enforcing a part of it, or
// a less specific policy instead, could discard messages that it would keep.
func decodePolicies(list json.RawMessage) (set *policy.Set, unsupported []error, err error) {
	var encoded []json.RawMessage
	if err := json.Unmarshal(list, &encoded); err != nil {
		return nil, nil, fmt.Errorf("decode the list of policies: %w", err)
	}

	policies := make([]policy.Policy, 0, len(encoded))
	for _, text := range encoded {
		var p policy.Policy
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.DisallowUnknownFields()
		err := decoder.Decode(&p)
		if err == nil {
			err = p.Validate()
		}
		if err != nil {
			p = policy.Policy{Exempt: true}
			selects := json.Unmarshal(text, &p.Selector) == nil && p.Validate() == nil
			unsupported = append(unsupported, fmt.Errorf("policy %s: %w", p.Selector, err))
			if !selects {
				continue
			}
		}
		policies = append(policies, p)
	}

	set, err = policy.NewSet(policies)
	return set, unsupported, err
}
