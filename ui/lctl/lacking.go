package lctl

// lackingVerbs says what to use in place of the commands of Lustre's lctl that strake does not have.
var lackingVerbs = map[string]string{
	"conf_param apply_yaml": "use lctl set_param -P NAME=VALUE",

	"find_param help_param": "use lctl list_param -R '*'; docs/parameters.md describes the parameters",

	"device cfg_device": "give --device to the command that needs it; lctl dl lists the devices",

	"abort_recovery_mdt": "use lctl abort_recovery",

	"lfsck_start lfsck_stop lfsck_query": "use strake check for consistency, and lctl scrub_start, scrub_stop and scrub_status for checksums",

	"replace_nids": "restart the server with its new --listen address, which it registers by itself",

	"which_nid network net interface_list peer_list conn_list route_list show_route": "" +
		"there is no LNet; use lctl list_nids, lctl ping and lctl dl -t",

	"debug_kernel dk debug_file df debug_daemon debug_list clear mark filter show modules": "" +
		"read the process's log or lctl get_param events, or run strake diag",

	"snapshot_modify snapshot_mount snapshot_umount": "" +
		"a snapshot never changes, and is in .snapshots/NAME of every directory; to mount it apart, use mount -t strake mds:/FSNAME/.snapshots/NAME DIR",

	"barrier_freeze barrier_thaw barrier_stat barrier_rescan": "use lctl snapshot_create or lctl backup, which are consistent without a barrier",

	"llog_catlist llog_info llog_print llog_cancel llog_check llog_remove lcfg_clear clear_conf fork_lcfg erase_lcfg": "" +
		"there are no configuration logs; use lctl set_param -P [-d] and lctl del_ost",

	"nodemap_new": "use lctl nodemap_add",

	"nodemap_fileset_add nodemap_fileset_del nodemap_fileset_modify": "use lctl nodemap_set_fileset",

	"nodemap_add_offset nodemap_del_offset": "use lctl nodemap_add_idmap and nodemap_del_idmap",

	"nodemap_banlist_add nodemap_banlist_del": "use strake node revoke to ban a node, and a new token to admit it again",

	"nodemap_set_sepol nodemap_set_cap": "lctl nodemap_modify sets the properties that there are",

	"lqa_new lqa_add lqa_remove lqa_destroy lqa_list": "use group or project quota: lfs setquota -g or -p",

	"pcc": "there is no persistent client cache; lfs ladvise -a willread fills the caches of the OSTs",

	"attach setup cleanup detach": "devices start and stop with their process; see strake service --help",

	"net_drop_add net_drop_del net_drop_reset net_drop_list net_delay_add net_delay_del net_delay_reset net_delay_list readonly notransno": "" +
		"use fail points; see Fault injection in docs/parameters.md",
}
