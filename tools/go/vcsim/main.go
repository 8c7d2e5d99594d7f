// vcsim - a vCenter for the specs: govmomi's simulator with the virtual machines of a JSON file.
//
//	vcsim -listen 127.0.0.1:8989 [-user U -password P] [-cert FILE -key FILE] [-plain] [-esx] FILE
//
//	{"machines": [{"name": "a", "uuid": "4200...", "addresses": ["127.0.0.2"], "extra": {"tags_role": "etcd"},
//	               "state": "poweredOff", "template": true}],
//	 "more": 1000, "delays": {"RetrievePropertiesEx": 500},
//	 "faults": [{"method": "ContinueRetrievePropertiesEx", "skip": 1, "count": 1}]}
//
// `more` are machines that bear no tags; delays are milliseconds.  A fault is NotAuthenticated unless `denied` names
// a privilege or `property` one that is not known.  Every method that is called is printed, one a line, after the
// line "ready".
//
//	vcsim -ask -listen 127.0.0.1:8989 [-user U -password P]
//
// asks a vCenter for its machines as sky-uk/etcd-bootstrap does, for comparison.
// SPDX-License-Identifier: MIT
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"regexp"
	"syscall"

	"github.com/vmware/govmomi"
	"github.com/vmware/govmomi/simulator"
	_ "github.com/vmware/govmomi/vapi/simulator" // tags
	"github.com/vmware/govmomi/view"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"
)

type machine struct {
	Name, Uuid, State string
	Addresses         []string
	Extra             map[string]string
	Template          bool
}

type world struct {
	Machines []machine
	More     int
	Delays   map[string]int
	Faults   []struct {
		Method, Denied, Property string
		Skip, Count              int
	}
}

func check(err error) {
	if err != nil {
		log.Fatal("vcsim: ", err)
	}
}

func read(path string) (w world) {
	text, err := os.ReadFile(path)
	check(err)
	check(json.Unmarshal(text, &w))
	for i := 0; i < w.More; i++ {
		w.Machines = append(w.Machines, machine{
			Name: fmt.Sprintf("other-%d", i), Uuid: fmt.Sprintf("4200%04x-0000-4000-8000-%012x", i&0xffff, i),
			Addresses: []string{fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255)},
		})
	}
	return w
}

// One NIC for each address. vCenter lists them in any order, so the primary one comes last.
func nics(addresses []string) (list []types.GuestNicInfo) {
	for i := len(addresses) - 1; i >= 0; i-- {
		ip := addresses[i]
		list = append(list, types.GuestNicInfo{
			Connected: true, IpAddress: []string{ip}, DeviceConfigId: int32(4000 + i),
			IpConfig: &types.NetIpConfigInfo{IpAddress: []types.NetIpConfigInfoIpAddress{
				{IpAddress: ip, PrefixLength: 16, State: "preferred"},
			}},
		})
	}
	return list
}

// Creating a machine by the API takes 38 ms, so all but the first are copies of it.
func fill(model *simulator.Model, machines []machine) {
	registry := model.Map()
	first := registry.Any("VirtualMachine").(*simulator.VirtualMachine)
	template := *first
	folder := registry.Get(*first.Parent).(*simulator.Folder)
	for i, m := range machines {
		vm := template
		config, guest, summary := *vm.Config, *vm.Guest, *vm.Summary.Guest
		vm.Config, vm.Guest, vm.Summary.Guest = &config, &guest, &summary
		vm.Self = types.ManagedObjectReference{Type: "VirtualMachine", Value: fmt.Sprintf("vm-%d", 10000+i)}
		vm.Name, config.Name, config.Uuid, config.Template = m.Name, m.Name, m.Uuid, m.Template
		config.InstanceUuid = "50" + m.Uuid[2:]
		vm.Summary.Vm, vm.Summary.Config.Name = &vm.Self, m.Name
		config.ExtraConfig = nil
		for key, value := range m.Extra {
			config.ExtraConfig = append(config.ExtraConfig, &types.OptionValue{Key: key, Value: value})
		}
		guest.Net, guest.IpAddress = nics(m.Addresses), ""
		if len(m.Addresses) > 0 {
			guest.IpAddress = m.Addresses[0]
		}
		summary.IpAddress = guest.IpAddress
		if m.State != "" {
			vm.Runtime.PowerState = types.VirtualMachinePowerState(m.State)
			vm.Summary.Runtime.PowerState = vm.Runtime.PowerState
		}
		registry.PutEntity(folder, &vm)
		folder.ChildEntity = append(folder.ChildEntity, vm.Self)
	}
	simulator.RemoveReference(&folder.ChildEntity, first.Self)
	registry.Remove(model.Service.Context, first.Self)
}

var method = regexp.MustCompile(`<(?:\w+:)?Body[^>]*>\s*<(?:\w+:)?(\w+)`)

// Prints what is called.
func told(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if found := method.FindSubmatch(body); found != nil {
			fmt.Printf("%s\n", found[1])
		} else {
			fmt.Println(r.Method, r.URL.Path)
		}
		next.ServeHTTP(w, r)
	})
}

func ask(server *url.URL) {
	ctx, kind := context.Background(), []string{"VirtualMachine"}
	client, err := govmomi.NewClient(ctx, server, true)
	check(err)
	all, err := view.NewManager(client.Client).CreateContainerView(ctx, client.ServiceContent.RootFolder, kind, true)
	check(err)
	var machines []mo.VirtualMachine
	paths := []string{"config.name", "config.extraConfig", "summary.runtime", "summary.guest"}
	check(all.Retrieve(ctx, kind, paths, &machines))
	check(client.Logout(ctx))
	fmt.Println(len(machines))
}

func main() {
	listen := flag.String("listen", "127.0.0.1:8989", "address and port")
	user := flag.String("user", "user", "who may log in")
	password := flag.String("password", "pass", "with this password")
	cert := flag.String("cert", "", "certificate, PEM")
	key := flag.String("key", "", "its key, PEM")
	plain := flag.Bool("plain", false, "without TLS")
	esx := flag.Bool("esx", false, "a host of its own, without a vCenter")
	asking := flag.Bool("ask", false, "ask it instead")
	flag.Parse()
	login := url.UserPassword(*user, *password)
	if *asking {
		ask(&url.URL{Scheme: "https", Host: *listen, Path: "/sdk", User: login})
		return
	}
	w := read(flag.Arg(0))

	model := simulator.VPX()
	if *esx {
		model = simulator.ESX()
	} else {
		model.Host, model.Cluster, model.ClusterHost = 0, 1, 1
	}
	model.Machine, model.DelayConfig.MethodDelay = 1, w.Delays
	check(model.Create())
	fill(model, w.Machines)
	for _, f := range w.Faults {
		rule := &simulator.FaultInjectionRule{MethodName: f.Method, ObjectType: "*", ObjectName: "*", Probability: 1,
			FaultType: simulator.FaultTypeNotAuthenticated, SkipCount: f.Skip, MaxCount: f.Count, Enabled: true}
		if f.Denied != "" {
			rule.FaultType, rule.Fault = simulator.FaultTypeCustom, &types.NoPermission{PrivilegeId: f.Denied}
		} else if f.Property != "" {
			rule.FaultType, rule.Fault = simulator.FaultTypeCustom, &types.InvalidProperty{Name: f.Property}
		}
		model.Service.AddFaultRule(rule)
	}
	if !*plain {
		model.Service.TLS = new(tls.Config)
		if *cert != "" {
			pair, err := tls.LoadX509KeyPair(*cert, *key)
			check(err)
			model.Service.TLS.Certificates = []tls.Certificate{pair}
		}
	}
	model.Service.RegisterEndpoints = true
	model.Service.Listen = &url.URL{Host: *listen, User: login}
	server := model.Service.NewServer()
	server.Config.Handler = told(server.Config.Handler)
	fmt.Println("ready")

	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGTERM, syscall.SIGINT)
	<-ended
	model.Remove()
}
