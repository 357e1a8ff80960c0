package explain

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// question is a query in the terms of package reach.
type question struct {
	clients []reach.Client
	targets []reach.Target
	// first is the address of the first target. It is not valid for a URL.
	first api.PacketTarget
	// title names the targets if one address does not.
	title string
	// notes say what the names of the query stand for.
	notes []string
}

// question looks up the names of the query. If labels select the senders, it puts the first one into the query.
func (p *Tracer) question() (q question, err error) {
	if senders, err := schema.ParseClients(p.Query.From); err == nil && senders.Labels != nil {
		pods, err := p.selectPods(senders.Namespace, senders.Labels)
		if err != nil || len(pods) == 0 {
			return q, orUnknown(err, "--from %q: no pod has these labels", senders.Text)
		}

		q.clients = lists.Map(pods, func(name schema.Name) reach.Client { return reach.Client{Pod: name} })
		q.notes = append(q.notes, selectionNote(senders.Text, pods))
		p.Query.From = pods[0].String()
	}

	switch to := p.Query.ToMany; {
	case to != nil && to.URL != nil:
		q.targets, q.title = []reach.Target{{URL: *to.URL}}, to.URL.String()
	case to != nil:
		err = p.addSelected(&q, *to)
	case p.Query.ToName.Name != "":
		err = p.addNamed(&q)
	default:
		q.add(p.Query.To, "")
	}
	if err != nil {
		return q, err
	}

	p.Query.To = q.first
	if q.clients == nil {
		client, err := p.client()
		q.clients = []reach.Client{client}
		return q, err
	}
	return q, nil
}

// add adds a target. Nodes know different addresses of each other, so the name of a node stands in for its address.
func (q *question) add(to api.PacketTarget, node string) {
	t := reach.Target{Address: to.Address.Addr(), Protocol: protocolOf(to), Port: to.Address.Port()}
	if node != "" {
		t.Node, t.Address = node, netip.Addr{}
	}

	if len(q.targets) == 0 {
		q.first = to
	}
	q.targets = lists.AppendNew(q.targets, t)
}

// addSelected adds the pods that have some labels.
func (p Tracer) addSelected(q *question, to schema.Destination) error {
	pods, err := p.selectPods(to.Namespace, to.Labels)
	if err != nil || len(pods) == 0 {
		return orUnknown(err, "--to %q: no pod has these labels", to.Text)
	}

	name := api.PacketName{Port: to.Port.Name}
	name.Name, _, _ = strings.Cut(to.Text, ":")
	if to.Port.Number != 0 {
		name.Port = strconv.Itoa(int(to.Port.Number))
	}
	if to.Protocol != 0 {
		name.Protocol = to.Protocol.NFT()
	}

	q.title = to.Text
	q.notes = append(q.notes, selectionNote(name.Name, pods))
	for _, pod := range pods {
		d, _, _ := p.findObject("pod", pod) // only Services have errors
		if len(d.addresses) == 0 {
			q.notes = append(q.notes, fmt.Sprintf("pod %s has no address yet, so the verdict leaves it out", pod))
		} else if err := p.addAddresses(q, d, name); err != nil {
			return err
		}
	}

	if len(q.targets) == 0 {
		return unknownTarget("no pod with %s has an address yet", name.Name)
	}
	return nil
}

// selectPods returns the pods with some labels. Without a namespace, they are in that of the sender, or else in default.
func (p Tracer) selectPods(namespace string, labels map[string]string) ([]schema.Name, error) {
	namespaces := []string{p.home(), "default"}
	if namespace != "" {
		namespaces = []string{namespace}
	}

	pairs := lists.Map(slices.Sorted(maps.Keys(labels)), func(key string) string { return key + "=" + labels[key] })
	for _, namespace := range namespaces {
		list, err := p.Pods(api.ListQuery{Namespace: namespace, Selector: strings.Join(pairs, ",")})
		if err != nil || len(list.Pods) > 0 {
			return lists.Map(list.Pods, func(pod api.ClusterPod) schema.Name { return schema.Name{Namespace: namespace, Name: pod.Name} }), err
		}
	}
	return nil, nil
}

func selectionNote(text string, pods []schema.Name) string {
	return fmt.Sprintf("%s selects %s", text, record.JoinNames(lists.Map(pods, schema.Name.String)))
}

// orUnknown returns err, or else an error for a text that names nothing.
func orUnknown(err error, format, text string) error {
	if err != nil {
		return err
	}
	return &api.UnknownError{Message: fmt.Sprintf(format, text)}
}

// client returns the sender of the query.
func (p Tracer) client() (reach.Client, error) {
	from, _, err := p.sender()
	name, _ := schema.ParseName(from.Pod) // no pod has the zero name

	switch _, notAddress := netip.ParseAddr(p.Query.From); {
	case notAddress == nil:
		return reach.Client{Address: from.Address}, err
	case from.Pod == "":
		return reach.Client{Node: from.Node}, err
	case p.documentOf(name) == nil: // it belongs to a revision that this node does not have
		return reach.Client{Address: from.Address}, err
	}
	return reach.Client{Pod: name}, err
}

// ask returns the ways from all clients to all targets.
func (p Tracer) ask(q question) (answer reach.Answer) {
	network := reach.New(reach.Inputs{
		Config: p.Inputs.Revision.Config, View: p.Result.View, Underlay: p.Result.Host.Underlay.Addresses, Firewalls: p.Firewalls,
	})

	for _, c := range q.clients {
		for _, t := range q.targets {
			answer = append(answer, network.Trace(c, t)...)
		}
	}
	return answer
}
