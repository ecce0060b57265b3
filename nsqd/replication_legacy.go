package nsqd

import "net/http"

func (r *replicator) keep(c *client, params [][]byte) ([]byte, error)      { return nil, invalid("TODO") }
func (r *replicator) lineage(c *client, params [][]byte) ([]byte, error)   { return nil, invalid("TODO") }
func (r *replicator) take(c *client, params [][]byte) ([]byte, error)      { return nil, invalid("TODO") }
func (r *replicator) taken(c *client, params [][]byte) ([]byte, error)     { return nil, invalid("TODO") }
func (r *replicator) takenCopies(w http.ResponseWriter, req *http.Request) {}
