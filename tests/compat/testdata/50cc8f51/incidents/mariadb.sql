CREATE TABLE `inbox_failures` (
  `consumer` varbinary(255) NOT NULL,
  `message_id` varbinary(255) NOT NULL,
  `topic` varbinary(1024) NOT NULL,
  `attempts` int(11) NOT NULL,
  `last_error` text NOT NULL,
  `first_failed_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `last_failed_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `must_run` tinyint(1) NOT NULL DEFAULT 1,
  `had_success` tinyint(1) NOT NULL DEFAULT 0,
  PRIMARY KEY (`consumer`,`message_id`),
  KEY `inbox_failures_age` (`last_failed_at`),
  CONSTRAINT `inbox_failures_attempts_check` CHECK (`attempts` > 0)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_failures` VALUES
(0x6C6173742D7265747279,0x6C6173742D7265747279,0x6F7264657273,1,'the provider is unavailable',1799505448488994,1799505448488994,0,0),
(0x72657472792D61742D6C696D6974,0x72657472792D61742D6C696D6974,0x6F7264657273,1,'the provider is unavailable',1799505450354794,1799505450354794,0,0);
CREATE TABLE `inbox_messages` (
  `recorded_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `state` char(1) CHARACTER SET ascii COLLATE ascii_bin NOT NULL DEFAULT 'p',
  `consumer` varbinary(280) NOT NULL,
  `message_id` varbinary(512) NOT NULL,
  `tenant_id` varbinary(255) NOT NULL DEFAULT '',
  `idempotency_key` varbinary(255) DEFAULT NULL,
  `receipt` varbinary(64) DEFAULT NULL,
  `lease_until` bigint(20) DEFAULT NULL,
  `owner` varbinary(255) DEFAULT NULL,
  `digest` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`consumer`,`message_id`),
  KEY `inbox_messages_age` (`state`,`recorded_at`),
  CONSTRAINT `inbox_messages_lease_check` CHECK (`state` = 'l' = (`receipt` is not null) and `state` = 'l' = (`lease_until` is not null)),
  CONSTRAINT `inbox_messages_owner_check` CHECK (`state` = 'k' = (`owner` is not null))
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_messages` VALUES
(1799505449331837,'a',0x61742D6C696D6974,0x61742D6C696D6974,'',NULL,NULL,NULL,NULL,5039975013373156605),
(1799505450860464,'a',0x686F6F6B2D63726173686564,0x686F6F6B2D63726173686564,'',NULL,NULL,NULL,NULL,-5179493457399280465),
(1799505447759711,'a',0x6C6173742D6368616E6365,0x6C6173742D6368616E6365,'',NULL,NULL,NULL,NULL,4465847892280012106),
(1799505447562570,'a',0x6F6E652D6372617368,0x6F6E652D6372617368,'',NULL,NULL,NULL,NULL,2483165786294810454),
(1799505456442152,'k',0x70726F6A656374696F6E,0x0061636D65006F726465722031,'',NULL,NULL,NULL,0x6E6F7420657261736564,NULL),
(1799505456440143,'k',0x70726F6A656374696F6E,0x00676C6F626578006F726465722031,'',NULL,NULL,NULL,0x6572617365642062792074656E616E74,NULL),
(1799505456435168,'p',0x70726F6A656374696F6E,0x657261736564206279204944,'',NULL,NULL,NULL,NULL,NULL),
(1799505456440143,'p',0x70726F6A656374696F6E,0x6572617365642062792074656E616E74,0x676C6F626578,0x6F726465722031,NULL,NULL,NULL,NULL),
(1799505456442152,'p',0x70726F6A656374696F6E,0x6E6F7420657261736564,0x61636D65,0x6F726465722031,NULL,NULL,NULL,NULL);
CREATE TABLE `inbox_schema` (
  `version` int(11) NOT NULL,
  PRIMARY KEY (`version`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_schema` VALUES
(2);
CREATE TABLE `inbox_schema_activity` (
  `box` varbinary(6) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `minutes` int(11) NOT NULL,
  `minute_at` bigint(20) NOT NULL,
  `processed` bigint(20) NOT NULL,
  `failed` bigint(20) NOT NULL,
  `dead` bigint(20) NOT NULL,
  `active_at` bigint(20) NOT NULL,
  PRIMARY KEY (`box`,`minutes`,`minute_at`,`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_schema_activity` VALUES
(0x696E626F78,0x636F6D70656E7361746564,1,1799505420000000,0,0,1,1799505447549454),
(0x696E626F78,0x686F6F6B2D736B6970706564,1,1799505420000000,0,0,1,1799505447549455),
(0x696E626F78,0x636F6D70656E7361746564,60,1799503200000000,0,0,1,1799505447549454),
(0x696E626F78,0x686F6F6B2D736B6970706564,60,1799503200000000,0,0,1,1799505447549455);
CREATE TABLE `inbox_schema_attempts` (
  `box` varbinary(6) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `message_id` varbinary(255) NOT NULL,
  `failed_at` bigint(20) NOT NULL,
  `attempt` int(11) NOT NULL,
  `tenant_id` varbinary(255) NOT NULL,
  `error_text` text NOT NULL,
  PRIMARY KEY (`box`,`name`,`message_id`,`failed_at`),
  KEY `inbox_schema_attempts_age` (`failed_at`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_schema_attempts` VALUES
(0x696E626F78,0x636F6D70656E7361746564,0x636F6D70656E7361746564,1799505442627358,5,'','the dead hook did not run, because an expired lease does not show that the handler failed: the lease expired before the delivery finished; the process may have crashed (expired leases: 5)'),
(0x696E626F78,0x686F6F6B2D736B6970706564,0x686F6F6B2D736B6970706564,1799505442597698,7,'','the dead hook did not run, because an expired lease does not show that the handler failed: the lease expired before the delivery finished; the process may have crashed (expired leases: 7)'),
(0x696E626F78,0x6C6173742D7265747279,0x6C6173742D7265747279,1799505448504686,1,'','the provider is unavailable'),
(0x696E626F78,0x72657472792D61742D6C696D6974,0x72657472792D61742D6C696D6974,1799505450376011,1,'','the provider is unavailable');
CREATE TABLE `inbox_schema_consumers` (
  `consumer` varbinary(255) NOT NULL,
  `topic` varbinary(1024) NOT NULL,
  `program` varbinary(1024) NOT NULL,
  `router_name` blob NOT NULL,
  `at_start` tinyint(1) NOT NULL,
  `retention` bigint(20) NOT NULL,
  `seen_at` bigint(20) NOT NULL,
  PRIMARY KEY (`consumer`,`topic`,`program`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_schema_consumers` VALUES
(0x636F6D70656E7361746564,0x6F7264657273,0x636F6D6D616E642D6C696E652D617267756D656E7473,0x73686F70,1,3024000000000,1799505442521637),
(0x686F6F6B2D736B6970706564,0x6F7264657273,0x636F6D6D616E642D6C696E652D617267756D656E7473,0x73686F70,1,3024000000000,1799505442521637);
CREATE TABLE `inbox_schema_history` (
  `id` bigint(20) unsigned NOT NULL AUTO_INCREMENT,
  `version_id` bigint(20) NOT NULL,
  `is_applied` tinyint(1) NOT NULL,
  `tstamp` datetime DEFAULT current_timestamp(),
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=15 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_schema_history` VALUES
(1,0,1,'2027-01-09 14:37:19'),
(2,1,1,'2027-01-09 14:37:19'),
(3,2,1,'2027-01-09 14:37:19'),
(4,3,1,'2027-01-09 14:37:19'),
(5,4,1,'2027-01-09 14:37:19'),
(6,5,1,'2027-01-09 14:37:19'),
(7,6,1,'2027-01-09 14:37:19'),
(8,7,1,'2027-01-09 14:37:19'),
(9,8,1,'2027-01-09 14:37:19'),
(10,9,1,'2027-01-09 14:37:19'),
(11,10,1,'2027-01-09 14:37:19'),
(12,11,1,'2027-01-09 14:37:20'),
(13,12,1,'2027-01-09 14:37:20'),
(14,13,1,'2027-01-09 14:37:20');
CREATE TABLE `inbox_schema_pauses` (
  `box` varbinary(6) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `paused_at` bigint(20) NOT NULL,
  `paused_by` text NOT NULL,
  `reason` text NOT NULL,
  `ends_at` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`box`,`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
CREATE TABLE `inbox_schema_routers` (
  `id` varbinary(32) NOT NULL,
  `name` text NOT NULL,
  `host` text NOT NULL,
  `version` text NOT NULL,
  `consumers` mediumtext NOT NULL,
  `purge_lag` bigint(20) NOT NULL,
  `seen_at` bigint(20) NOT NULL,
  `forwards` tinyint(1) NOT NULL DEFAULT 0,
  `standalone` tinyint(1) NOT NULL DEFAULT 0,
  `timeouts` mediumtext NOT NULL DEFAULT '[]',
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_schema_routers` VALUES
(0x3451534D5733584C33364B52364D4D4A5950445A344E41565537,'Standalone forwarder','shop-1','(devel)','[]',0,1799505456405758,1,1,'[]'),
(0x52444C575353534E4C514B56564D5145565432444A48554E5952,'shop','shop-1','(devel)','[\"compensated\",\"hook-skipped\"]',0,1799505447536248,0,0,'[\"compensated\"]');
CREATE TABLE `inbox_stored` (
  `seq` bigint(20) NOT NULL,
  `consumer` varbinary(280) NOT NULL,
  `topic` varbinary(1024) NOT NULL,
  `message_id` varbinary(255) NOT NULL,
  `tenant_id` varbinary(255) NOT NULL DEFAULT '',
  `idempotency_key` varbinary(255) DEFAULT NULL,
  `ordering_key` varbinary(255) DEFAULT NULL,
  `payload` longblob NOT NULL,
  `metadata` longtext NOT NULL,
  `content_type` varbinary(255) DEFAULT NULL,
  `source` varbinary(255) DEFAULT NULL,
  `occurred_at` bigint(20) DEFAULT NULL,
  `due_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `state` enum('accepted','leased','processed','dead','canceled') NOT NULL DEFAULT 'accepted',
  `attempt` int(11) NOT NULL DEFAULT 0,
  `rejections` int(11) NOT NULL DEFAULT 0,
  `lease_owner` varbinary(255) DEFAULT NULL,
  `lease_token` varbinary(64) DEFAULT NULL,
  `lease_until` bigint(20) DEFAULT NULL,
  `last_error` text DEFAULT NULL,
  `finished_at` bigint(20) DEFAULT NULL,
  `lane` varbinary(255) DEFAULT NULL,
  `erased_at` bigint(20) DEFAULT NULL,
  `stripped` tinyint(1) NOT NULL DEFAULT 0,
  `expired_leases` int(11) DEFAULT NULL,
  `first_expired_at` bigint(20) DEFAULT NULL,
  `last_expired_at` bigint(20) DEFAULT NULL,
  `digest` bigint(20) DEFAULT NULL,
  `must_run` tinyint(1) NOT NULL DEFAULT 0,
  PRIMARY KEY (`seq`),
  KEY `inbox_stored_id` (`consumer`,`message_id`),
  KEY `inbox_stored_due` (`consumer`,`state`,`ordering_key`,`due_at`,`seq`),
  KEY `inbox_stored_order` (`consumer`,`lane`,`seq`),
  KEY `inbox_stored_failed` (`consumer`,`state`,`last_error`(1)),
  KEY `inbox_stored_failed_key` (`idempotency_key`,`state`),
  KEY `inbox_stored_listed` (`consumer`,`state`,`seq`),
  KEY `inbox_stored_time` (`consumer`,`state`,`due_at`,`seq`),
  KEY `inbox_stored_finished` (`state`,`stripped`,`finished_at`,`seq`),
  KEY `inbox_stored_lapsed` (`last_expired_at`),
  CONSTRAINT `inbox_stored_lane_check` CHECK (`lane` <=> if(`finished_at` is null,`ordering_key`,NULL)),
  CONSTRAINT `inbox_stored_dead_check` CHECK (`state` <> 'dead' or `last_error` is not null),
  CONSTRAINT `inbox_stored_state_check` CHECK (`state` = 'leased' = (`lease_token` is not null) and `state` = 'leased' = (`lease_until` is not null) and `state` = 'leased' = (`lease_owner` is not null) and `state` in ('processed','canceled','dead') = (`finished_at` is not null))
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_stored` VALUES
(1048576,0x636F6D70656E7361746564,0x6F7264657273,0x636F6D70656E7361746564,'',NULL,NULL,0x636F6D70656E736174656400FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1799505441838001,'dead',11,5,NULL,NULL,NULL,'the dead hook did not run, because an expired lease does not show that the handler failed: the lease expired before the delivery finished; the process may have crashed (expired leases: 5)',1799505442625199,NULL,NULL,0,NULL,NULL,NULL,-2859701593945774237,1),
(2097152,0x686F6F6B2D736B6970706564,0x6F7264657273,0x686F6F6B2D736B6970706564,'',NULL,NULL,0x686F6F6B2D736B697070656400FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1799505442464377,'dead',15,7,NULL,NULL,NULL,'the dead hook did not run, because an expired lease does not show that the handler failed: the lease expired before the delivery finished; the process may have crashed (expired leases: 7)',1799505442595356,NULL,NULL,0,NULL,NULL,NULL,-1984101015971487007,1),
(3145728,0x6F6E652D6372617368,0x6F7264657273,0x6F6E652D6372617368,'',NULL,NULL,0x6F6E652D637261736800FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1799505447756128,'accepted',2,1,NULL,NULL,NULL,'the lease expired before the delivery finished; the process may have crashed (expired leases: 1)',NULL,NULL,NULL,0,1,1799505447695114,1799505447695114,2483165786294810454,0),
(4194304,0x6C6173742D6368616E6365,0x6F7264657273,0x6C6173742D6368616E6365,'',NULL,NULL,0x6C6173742D6368616E636500FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1799505448485502,'accepted',8,4,NULL,NULL,NULL,'the lease expired before the delivery finished; the process may have crashed (expired leases: 4)',NULL,NULL,NULL,0,4,1799505447886041,1799505448405348,4465847892280012106,0),
(5242880,0x6C6173742D72657472792028776169747320666F7220697473206E6578742074727929,0x6F7264657273,0x6C6173742D7265747279,'',NULL,NULL,0x6C6173742D726574727900FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"bGFzdC1yZXRyeQ==\\\",\\\"row\\\":\\\"last-retry last-retry\\\",\\\"broker\\\":true,\\\"key_confirmed\\\":true}\"}',NULL,NULL,NULL,1799505449313411,'accepted',8,5,NULL,NULL,NULL,'the lease expired before the delivery finished; the process may have crashed (expired leases: 4)',NULL,NULL,NULL,0,4,1799505448616005,1799505449233610,NULL,0),
(7340032,0x61742D6C696D6974,0x6F7264657273,0x61742D6C696D6974,'',NULL,NULL,0x61742D6C696D697400FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1799505450347617,'accepted',10,5,NULL,NULL,NULL,'the lease expired before the delivery finished; the process may have crashed (expired leases: 5)',NULL,NULL,NULL,0,5,1799505449446012,1799505450243661,5039975013373156605,0),
(8388608,0x72657472792D61742D6C696D69742028776169747320666F7220697473206E6578742074727929,0x6F7264657273,0x72657472792D61742D6C696D6974,'',NULL,NULL,0x72657472792D61742D6C696D697400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmV0cnktYXQtbGltaXQ=\\\",\\\"row\\\":\\\"retry-at-limit retry-at-limit\\\",\\\"broker\\\":true,\\\"key_confirmed\\\":true}\"}',NULL,NULL,NULL,1799505450857760,'accepted',10,6,NULL,NULL,NULL,'the lease expired before the delivery finished; the process may have crashed (expired leases: 5)',NULL,NULL,NULL,0,5,1799505450435872,1799505450817059,NULL,0),
(10485760,0x686F6F6B2D63726173686564,0x6F7264657273,0x686F6F6B2D63726173686564,'',NULL,NULL,0x686F6F6B2D6372617368656400FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1799505451374126,'accepted',12,6,NULL,NULL,NULL,'the lease expired before the delivery finished; the process may have crashed (expired leases: 6)',NULL,NULL,NULL,0,6,1799505450896336,1799505451305093,-5179493457399280465,0),
(11534337,0x70726F6A656374696F6E,'',0x657261736564206279204944,'',NULL,NULL,'','{}',NULL,NULL,NULL,1799505456491936,'processed',0,0,NULL,NULL,NULL,NULL,1799505456491936,NULL,1799505456491936,1,NULL,NULL,NULL,NULL,0),
(12582913,0x70726F6A656374696F6E,'',0x6572617365642062792074656E616E74,0x676C6F626578,NULL,NULL,'','{}',NULL,NULL,NULL,1799505456536446,'processed',0,0,NULL,NULL,NULL,NULL,1799505456536446,NULL,1799505456536446,1,NULL,NULL,NULL,NULL,0);
CREATE TABLE `inbox_stored_numbers` (
  `id` bigint(20) NOT NULL AUTO_INCREMENT,
  `last` bigint(20) unsigned DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=13 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_stored_numbers` VALUES
(1,14),
(2,0),
(3,0),
(4,0),
(5,0),
(6,0),
(7,0),
(8,0),
(9,0),
(10,0),
(11,0),
(12,0);
CREATE TABLE `inbox_stored_overruns` (
  `id` varbinary(32) NOT NULL,
  `consumer` varbinary(1024) NOT NULL,
  `seq` bigint(20) NOT NULL,
  `started_at` bigint(20) NOT NULL,
  `seen_at` bigint(20) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
CREATE TABLE `outbox_messages` (
  `seq` bigint(20) NOT NULL,
  `topic` varbinary(255) NOT NULL,
  `message_id` varbinary(255) NOT NULL,
  `tenant_id` varbinary(255) NOT NULL DEFAULT '',
  `idempotency_key` varbinary(255) DEFAULT NULL,
  `ordering_key` varbinary(255) DEFAULT NULL,
  `payload` longblob NOT NULL,
  `metadata` longtext NOT NULL,
  `content_type` varbinary(255) DEFAULT NULL,
  `source` varbinary(255) DEFAULT NULL,
  `occurred_at` bigint(20) DEFAULT NULL,
  `due_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `state` enum('pending','leased','forwarded','dead','canceled') NOT NULL DEFAULT 'pending',
  `attempt` int(11) NOT NULL DEFAULT 0,
  `rejections` int(11) NOT NULL DEFAULT 0,
  `lease_owner` varbinary(255) DEFAULT NULL,
  `lease_token` varbinary(64) DEFAULT NULL,
  `lease_until` bigint(20) DEFAULT NULL,
  `last_error` text DEFAULT NULL,
  `finished_at` bigint(20) DEFAULT NULL,
  `lane` varbinary(255) DEFAULT NULL,
  `erased_at` bigint(20) DEFAULT NULL,
  `unclassified` int(11) NOT NULL DEFAULT 0,
  `outage_error` text DEFAULT NULL,
  `outage_since` bigint(20) DEFAULT NULL,
  `outage_seen_at` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`seq`),
  KEY `outbox_messages_due` (`state`,`ordering_key`,`due_at`,`seq`),
  KEY `outbox_messages_order` (`lane`,`seq`),
  KEY `outbox_messages_finished` (`state`,`finished_at`,`seq`),
  KEY `outbox_messages_listed` (`state`,`seq`),
  KEY `outbox_messages_time` (`state`,`due_at`,`seq`),
  KEY `outbox_messages_topic` (`topic`,`state`,`ordering_key`,`due_at`,`seq`),
  KEY `outbox_messages_outage` (`outage_since`),
  CONSTRAINT `outbox_messages_lane_check` CHECK (`lane` <=> if(`finished_at` is null,`ordering_key`,NULL)),
  CONSTRAINT `outbox_messages_dead_check` CHECK (`state` <> 'dead' or `last_error` is not null),
  CONSTRAINT `outbox_messages_state_check` CHECK (`state` = 'leased' = (`lease_token` is not null) and `state` = 'leased' = (`lease_until` is not null) and `state` = 'leased' = (`lease_owner` is not null) and `state` in ('forwarded','canceled','dead') = (`finished_at` is not null))
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `outbox_messages` VALUES
(1048576,0x6F7264657273,0x756E7075626C6973686564,'',NULL,NULL,0x756E7075626C697368656400FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1799505451378679,'pending',4,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,0,'outboxstore: the broker is unavailable: connection refused',1799505451429132,1799505454246910);
CREATE TABLE `outbox_messages_ids` (
  `identity` varbinary(512) NOT NULL,
  `seq` bigint(20) NOT NULL,
  PRIMARY KEY (`identity`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `outbox_messages_ids` VALUES
(0x696F726465727300756E7075626C6973686564,1048576);
CREATE TABLE `outbox_messages_numbers` (
  `id` bigint(20) NOT NULL AUTO_INCREMENT,
  `last` bigint(20) unsigned DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=2 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `outbox_messages_numbers` VALUES
(1,0);
CREATE TABLE `outbox_messages_recurring` (
  `schedule` varbinary(255) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `cron` text NOT NULL,
  `zone_hash` varbinary(32) NOT NULL,
  `topic_hash` varbinary(32) NOT NULL,
  `payload_hash` varbinary(32) NOT NULL,
  `since` bigint(20) DEFAULT NULL,
  `metadata_hash` varbinary(32) DEFAULT NULL,
  `new_service` tinyint(1) NOT NULL DEFAULT 0,
  `program` varbinary(1024) NOT NULL DEFAULT '',
  PRIMARY KEY (`schedule`,`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
CREATE TABLE `outbox_messages_schedules` (
  `name` varbinary(255) NOT NULL,
  `done_until` bigint(20) NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
