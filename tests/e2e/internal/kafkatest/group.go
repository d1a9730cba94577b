package kafkatest

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Members returns the member IDs of a group by client ID, and whether the group has finished rebalancing.
func Members(ctx context.Context, client *kgo.Client, group string) (members map[string][]string, stable bool, err error) {
	request := kmsg.NewPtrDescribeGroupsRequest()
	request.Groups = []string{group}

	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, false, err
	}

	members = map[string][]string{}
	for _, m := range response.Groups[0].Members {
		members[m.ClientID] = append(members[m.ClientID], m.MemberID)
	}

	return members, response.Groups[0].State == "Stable", nil
}

// Evict removes a member from its group, as a session timeout does. The member may already have left.
func Evict(ctx context.Context, client *kgo.Client, group, member string) error {
	request := kmsg.NewPtrLeaveGroupRequest()
	request.Group = group
	request.MemberID = member
	request.Members = []kmsg.LeaveGroupRequestMember{{MemberID: member}}
	_, err := request.RequestWith(ctx, client)
	return err
}

// ExpireMembers evicts the members that send no heartbeat for a whole interval without a rebalance, until ctx is
// canceled. kfake starts no session timer for a member that dies during JoinGroup, so that member keeps its partitions.
func ExpireMembers(ctx context.Context, cluster *kfake.Cluster, client *kgo.Client, interval time.Duration, groups ...string) {
	var alive sync.Map
	cluster.ControlKey(kmsg.Heartbeat.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		alive.Store(request.(*kmsg.HeartbeatRequest).MemberID, true)
		return nil, nil, false
	})

	generations := map[string]int32{}
	for {
		alive.Clear()
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}

		for _, group := range groups {
			info := cluster.GroupInfo(group)
			if info == nil || info.State != "Stable" {
				continue
			}

			for _, m := range info.Members {
				if _, ok := alive.Load(m.MemberID); !ok && info.Epoch == generations[group] {
					_ = Evict(ctx, client, group, m.MemberID) // the next interval retries
				}
			}

			generations[group] = info.Epoch
		}
	}
}
