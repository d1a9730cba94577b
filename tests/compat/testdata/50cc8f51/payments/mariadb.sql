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
(0x63617074757265,0x7265747279696E67,0x6F7264657273,1,'the provider is unavailable',1799505428394215,1799505428394215,1,0),
(0x63617074757265,0x737563636565646564,0x6F7264657273,1,'the order cannot be updated',1799505428792335,1799505428792335,1,1),
(0x636861726765,0x7265747279696E67,0x636861726765,1,'the provider is unavailable',1799505428741734,1799505428741734,1,0),
(0x636861726765,0x737563636565646564,0x636861726765,1,'the order cannot be updated',1799505428862470,1799505428862470,1,1);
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
(1799505429286754,'p',0x286465616420686F6F6B292F63617074757265,0x636F6D70656E7361746564,'',NULL,NULL,NULL,NULL,6162830291148455362),
(1799505429271722,'p',0x286465616420686F6F6B292F636861726765,0x636F6D70656E7361746564,'',NULL,NULL,NULL,NULL,-7121446365308947535),
(1799505428022518,'p',0x63617074757265,0x70726F636573736564,'',NULL,NULL,NULL,NULL,6553874226195600134),
(1799505429584908,'p',0x636861726765,0x63616E63656C6564,'',NULL,NULL,NULL,NULL,2838817230491158510),
(1799505428087224,'p',0x636861726765,0x70726F636573736564,'',NULL,NULL,NULL,NULL,5738805371208414284),
(1799505428068103,'a',0x636861726765,0x7265747279696E67,'',NULL,NULL,NULL,NULL,2774561021984898226),
(1799505429569244,'a',0x636861726765,0x7363686564756C6564,'',NULL,NULL,NULL,NULL,-6358981026916202506),
(1799505428627376,'a',0x636861726765,0x737563636565646564,'',NULL,NULL,NULL,NULL,8968931842092399190),
(1799505429556971,'a',0x636861726765,0x77616974696E67,'',NULL,NULL,NULL,NULL,3940591025772942637);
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
(0x696E626F78,0x63617074757265,1,1799505420000000,1,3,1,1799505429536137),
(0x696E626F78,0x636861726765,1,1799505420000000,1,3,1,1799505429536139),
(0x696E626F78,0x63617074757265,60,1799503200000000,1,3,1,1799505429536137),
(0x696E626F78,0x636861726765,60,1799503200000000,1,3,1,1799505429536139);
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
(0x696E626F78,0x63617074757265,0x636F6D70656E7361746564,1799505429190377,1,'','the card was declined'),
(0x696E626F78,0x63617074757265,0x64656164,1799505429083092,1,'','the provider is unavailable'),
(0x696E626F78,0x63617074757265,0x7265747279696E67,1799505428544916,1,'','the provider is unavailable'),
(0x696E626F78,0x63617074757265,0x737563636565646564,1799505428913532,1,'','the order cannot be updated'),
(0x696E626F78,0x636861726765,0x636F6D70656E7361746564,1799505429235462,1,'','the card was declined'),
(0x696E626F78,0x636861726765,0x64656164,1799505429113817,1,'','the provider is unavailable'),
(0x696E626F78,0x636861726765,0x7265747279696E67,1799505428783058,1,'','the provider is unavailable'),
(0x696E626F78,0x636861726765,0x737563636565646564,1799505428892939,1,'','the order cannot be updated');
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
(0x63617074757265,0x6F7264657273,0x6578616D706C652E636F6D2F73686F70,0x73686F70,1,3024000000000,1799505427568857),
(0x636861726765,0x636861726765,0x6578616D706C652E636F6D2F73686F70,0x73686F70,1,3024000000000,1799505427568857);
CREATE TABLE `inbox_schema_history` (
  `id` bigint(20) unsigned NOT NULL AUTO_INCREMENT,
  `version_id` bigint(20) NOT NULL,
  `is_applied` tinyint(1) NOT NULL,
  `tstamp` datetime DEFAULT current_timestamp(),
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=15 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_schema_history` VALUES
(1,0,1,'2027-01-09 14:37:04'),
(2,1,1,'2027-01-09 14:37:04'),
(3,2,1,'2027-01-09 14:37:04'),
(4,3,1,'2027-01-09 14:37:05'),
(5,4,1,'2027-01-09 14:37:05'),
(6,5,1,'2027-01-09 14:37:05'),
(7,6,1,'2027-01-09 14:37:05'),
(8,7,1,'2027-01-09 14:37:05'),
(9,8,1,'2027-01-09 14:37:05'),
(10,9,1,'2027-01-09 14:37:05'),
(11,10,1,'2027-01-09 14:37:05'),
(12,11,1,'2027-01-09 14:37:06'),
(13,12,1,'2027-01-09 14:37:06'),
(14,13,1,'2027-01-09 14:37:06');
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
(1048576,0x636861726765,0x636861726765,0x70726F636573736564,'',NULL,NULL,0x7B226F72646572223A226368617267652070726F636573736564222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\"}',0x6170706C69636174696F6E2F6A736F6E,NULL,NULL,1799505427800308,'processed',1,0,NULL,NULL,NULL,NULL,1799505428119635,NULL,NULL,0,NULL,NULL,NULL,5738805371208414284,0),
(2097152,0x636861726765,0x636861726765,0x7265747279696E67,'',NULL,NULL,0x7B226F72646572223A22636861726765207265747279696E67222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\"}',0x6170706C69636174696F6E2F6A736F6E,NULL,NULL,1799508829808626,'accepted',1,1,NULL,NULL,NULL,'the provider is unavailable',NULL,NULL,NULL,0,NULL,NULL,NULL,2774561021984898226,1),
(3145728,0x636170747572652028776169747320666F7220697473206E6578742074727929,0x6F7264657273,0x7265747279696E67,'',NULL,NULL,0x7B226F72646572223A2263617074757265207265747279696E67222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmV0cnlpbmc=\\\",\\\"row\\\":\\\"capture retrying\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1799508934006678,'accepted',0,1,NULL,NULL,NULL,'the provider is unavailable',NULL,NULL,NULL,0,NULL,NULL,NULL,9004564019642547735,1),
(5242880,0x636861726765,0x636861726765,0x737563636565646564,'',NULL,NULL,0x7B226F72646572223A2263686172676520737563636565646564222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\"}',0x6170706C69636174696F6E2F6A736F6E,NULL,NULL,1799509167441245,'accepted',1,1,NULL,NULL,NULL,'the order cannot be updated',NULL,NULL,NULL,0,NULL,NULL,NULL,8968931842092399190,1),
(6291456,0x636170747572652028776169747320666F7220697473206E6578742074727929,0x6F7264657273,0x737563636565646564,'',NULL,NULL,0x7B226F72646572223A226361707475726520737563636565646564222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"c3VjY2VlZGVk\\\",\\\"row\\\":\\\"capture succeeded\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1799508946555097,'accepted',0,1,NULL,NULL,NULL,'the order cannot be updated',NULL,NULL,NULL,0,NULL,NULL,NULL,6871550612327572591,1),
(8388608,0x636861726765,0x636861726765,0x64656164,'',NULL,NULL,0x7B226F72646572223A226368617267652064656164222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\"}',0x6170706C69636174696F6E2F6A736F6E,NULL,NULL,1799505429491624,'dead',1,1,NULL,NULL,NULL,'the provider is unavailable',1799505429491624,NULL,NULL,0,NULL,NULL,NULL,7711940278920405821,1),
(9437184,0x63617074757265,0x6F7264657273,0x64656164,'',NULL,NULL,0x7B226F72646572223A22636170747572652064656164222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"ZGVhZA==\\\",\\\"row\\\":\\\"capture dead\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1799505429517298,'dead',0,1,NULL,NULL,NULL,'the provider is unavailable',1799505429517298,NULL,NULL,0,NULL,NULL,NULL,6862052441203164082,1),
(11534336,0x636861726765,0x636861726765,0x636F6D70656E7361746564,'',NULL,NULL,0x7B226F72646572223A2263686172676520636F6D70656E7361746564222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\"}',0x6170706C69636174696F6E2F6A736F6E,NULL,NULL,1799505429113303,'dead',1,1,NULL,NULL,NULL,'the card was declined',1799505429260037,NULL,NULL,0,NULL,NULL,NULL,-7121446365308947535,1),
(12582912,0x63617074757265,0x6F7264657273,0x636F6D70656E7361746564,'',NULL,NULL,0x7B226F72646572223A226361707475726520636F6D70656E7361746564222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"Y29tcGVuc2F0ZWQ=\\\",\\\"row\\\":\\\"capture compensated\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1799505429276689,'dead',0,1,NULL,NULL,NULL,'the card was declined',1799505429276689,NULL,NULL,0,NULL,NULL,NULL,6162830291148455362,1),
(14680064,0x636861726765,0x636861726765,0x77616974696E67,'',NULL,NULL,0x7B226F72646572223A226368617267652077616974696E67222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\"}',0x6170706C69636174696F6E2F6A736F6E,NULL,NULL,1799505429559673,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,0,NULL,NULL,NULL,3940591025772942637,0),
(15728640,0x636861726765,0x636861726765,0x7363686564756C6564,'',NULL,NULL,0x7B226F72646572223A22636861726765207363686564756C6564222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\"}',0x6170706C69636174696F6E2F6A736F6E,NULL,NULL,1799591829564216,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL,NULL,0,NULL,NULL,NULL,-6358981026916202506,0),
(16777216,0x636861726765,0x636861726765,0x63616E63656C6564,'',NULL,NULL,0x7B226F72646572223A226368617267652063616E63656C6564222C2263656E7473223A313939397D,'{\"customer\":\"Łukasz 😀\"}',0x6170706C69636174696F6E2F6A736F6E,NULL,NULL,1799505429582271,'canceled',0,0,NULL,NULL,NULL,NULL,1799505429584908,NULL,NULL,0,NULL,NULL,NULL,2838817230491158510,0);
CREATE TABLE `inbox_stored_numbers` (
  `id` bigint(20) NOT NULL AUTO_INCREMENT,
  `last` bigint(20) unsigned DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=17 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_stored_numbers` VALUES
(1,0),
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
(12,0),
(13,0),
(14,0),
(15,0),
(16,0);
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
CREATE TABLE `outbox_messages_ids` (
  `identity` varbinary(512) NOT NULL,
  `seq` bigint(20) NOT NULL,
  PRIMARY KEY (`identity`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
CREATE TABLE `outbox_messages_numbers` (
  `id` bigint(20) NOT NULL AUTO_INCREMENT,
  `last` bigint(20) unsigned DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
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
