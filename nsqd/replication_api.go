package nsqd

import "nsqraft/internal/cluster"

// replicationAPI implements replicationCommands and replicationEndpoints, through which the TCP and
// HTTP servers reach message replication. Its handlers are in the files of the steps that they
// belong to. It holds the Server because the replication state is still part of that type.
type replicationAPI struct{ srv *Server }

func (a replicationAPI) status() *cluster.OwnCopies { return a.srv.ownCopies() }
func (a replicationAPI) stored() []cluster.Kept     { return a.srv.keeper.List() }
func (a replicationAPI) handOver()                  { a.srv.HandOver() }
