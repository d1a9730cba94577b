CREATE TABLE `inbox_failures` (
  `consumer` varbinary(255) NOT NULL,
  `message_id` varbinary(255) NOT NULL,
  `topic` varbinary(1024) NOT NULL,
  `attempts` int(11) NOT NULL,
  `last_error` text NOT NULL,
  `first_failed_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  `last_failed_at` bigint(20) NOT NULL DEFAULT timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6)),
  PRIMARY KEY (`consumer`,`message_id`),
  KEY `inbox_failures_age` (`last_failed_at`),
  CONSTRAINT `inbox_failures_attempts_check` CHECK (`attempts` > 0)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_failures` VALUES
(0x73686F702F62696C6C696E67,0x6F726465722034,0x62696C6C696E67,1,'the provider is unavailable',1798702913071496,1798702913071496),
(0x73686F702F73706C697474696E67,0x66697273742070617274206661696C65642349434B45504B4B353655534F4A4D33344239335237454D374F39,0x73706C697474696E67,1,'the provider is unavailable',1798702914869816,1798702914869816),
(0x73686F702F73706C697474696E67,0x72656D61696E646572206F6620616E206163636570746564206D657373616765234F4438563733314F4144465042543654533549314356474D5130,0x73706C697474696E67,1,'the provider is unavailable',1798702918362943,1798702918362943),
(0x73686F702F73706C697474696E67,0x7365636F6E642070617274206661696C65642339434D4756323130554E31304C52555252483438424439394B45,0x73706C697474696E67,1,'the provider is unavailable',1798702915231543,1798702915231543);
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
  PRIMARY KEY (`consumer`,`message_id`),
  KEY `inbox_messages_age` (`state`,`recorded_at`),
  CONSTRAINT `inbox_messages_lease_check` CHECK (`state` = 'l' = (`receipt` is not null) and `state` = 'l' = (`lease_until` is not null)),
  CONSTRAINT `inbox_messages_owner_check` CHECK (`state` = 'k' = (`owner` is not null))
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_messages` VALUES
(1798702912459836,'p',0x286465616420686F6F6B292F73686F702F62696C6C696E67,0x6F726465722033,0x61636D65,NULL,NULL,NULL,NULL),
(1798702914321758,'p',0x286465616420686F6F6B292F73686F702F62696C6C696E67,0x6F726465722035,0x61636D65,NULL,NULL,NULL,NULL),
(1798702914616755,'p',0x286465616420686F6F6B292F73686F702F62696C6C696E67,0x6F7264657220352344504B33465544494C564B354C484A463746424C374932494F49,'',NULL,NULL,NULL,NULL),
(1798702919229366,'p',0x286465616420686F6F6B292F73686F702F62696C6C696E67,0x70726F766973696F6E616C206B65792C2064656164,'',NULL,NULL,NULL,NULL),
(1798702912923401,'p',0x286465616420686F6F6B292F73686F702F62696C6C696E67,0x7265757365642D54374244474A46464B45564D414D444E5636504A543935454B45,0x61636D65,NULL,NULL,NULL,NULL),
(1798702914780275,'a',0x286465616420686F6F6B292F73686F702F73706C697474696E67,0x2874686520636F6E73756D65722073706C697473206D6573736167657329,'',NULL,NULL,NULL,NULL),
(1798702916583480,'p',0x286465616420686F6F6B292F73686F702F73706C697474696E67,0x72656D61696E646572206F662061207265706C61796564206D657373616765,'',NULL,NULL,NULL,NULL),
(1798702916572338,'p',0x286465616420686F6F6B292F73686F702F73706C697474696E67,0x72656D61696E646572206F662061207265706C61796564206D657373616765233047484744454D36483235343735364D5634334B564A39545533,'',NULL,NULL,NULL,NULL),
(1798702916121444,'p',0x286465616420686F6F6B292F73686F702F73706C697474696E67,0x7365636F6E6420706172742064656164,'',NULL,NULL,NULL,NULL),
(1798702916115560,'p',0x286465616420686F6F6B292F73686F702F73706C697474696E67,0x7365636F6E64207061727420646561642341364E3837355038444D45354C3036325637363939424E534350,'',NULL,NULL,NULL,NULL),
(1798702911120840,'a',0x73686F702F6175646974696E67,0x2873696E6365207468656E2074686520636F6E73756D6572206861732074686973206E616D6529,'',NULL,NULL,NULL,NULL),
(1798702925538362,'a',0x73686F702F6175646974696E67,0x6C656173656420616E642073746172746564,'',NULL,NULL,NULL,NULL),
(1798702925606636,'a',0x73686F702F6175646974696E67,0x6C656173656420627574206E6F742073746172746564,'',NULL,NULL,NULL,NULL),
(1798702911593193,'k',0x73686F702F62696C6C696E67,0x0061636D650031,'',NULL,NULL,NULL,0x6F726465722032),
(1798702910806172,'a',0x73686F702F62696C6C696E67,0x2873696E6365207468656E2074686520636F6E73756D6572206861732074686973206E616D6529,'',NULL,NULL,NULL,NULL),
(1798702905773465,'p',0x73686F702F62696C6C696E67,0x63616E63656C65642C207468656E20707572676564,'',NULL,NULL,NULL,NULL),
(1798702911268429,'p',0x73686F702F62696C6C696E67,0x6F726465722031,0x61636D65,NULL,NULL,NULL,NULL),
(1798702911593193,'p',0x73686F702F62696C6C696E67,0x6F726465722032,0x61636D65,0x31,NULL,NULL,NULL),
(1798702912704966,'p',0x73686F702F62696C6C696E67,0x6F726465722033,0x61636D65,NULL,NULL,NULL,NULL),
(1798702913634747,'p',0x73686F702F62696C6C696E67,0x6F726465722034,0x61636D65,NULL,NULL,NULL,NULL),
(1798702910941169,'a',0x73686F702F6D61696C696E67,0x2873696E6365207468656E2074686520636F6E73756D6572206861732074686973206E616D6529,'',NULL,NULL,NULL,NULL),
(1798702910913862,'a',0x73686F702F7061796F757473,0x2873696E6365207468656E2074686520636F6E73756D6572206861732074686973206E616D6529,'',NULL,NULL,NULL,NULL),
(1798702914646450,'p',0x73686F702F7061796F757473,0x7061796F75742031,0x61636D65,NULL,NULL,NULL,NULL),
(1798702925445266,'a',0x73686F702F7061796F757473,0x7265757365642D4F4C374955313850464536394254314F39424646364946464B46,0x61636D65,NULL,NULL,NULL,NULL),
(1798702911071176,'a',0x73686F702F73706C697474696E67,0x2873696E6365207468656E2074686520636F6E73756D6572206861732074686973206E616D6529,'',NULL,NULL,NULL,NULL),
(1798702917520868,'p',0x73686F702F73706C697474696E67,0x72656D61696E646572206F662061207265706C61796564206D657373616765,'',NULL,NULL,NULL,NULL),
(1798702917484363,'p',0x73686F702F73706C697474696E67,0x72656D61696E646572206F6620616E206163636570746564206D657373616765,'',NULL,NULL,NULL,NULL),
(1798702915686067,'p',0x73686F702F73706C697474696E67,0x7365636F6E6420706172742064656164,'',NULL,NULL,NULL,NULL),
(1798702915138640,'p',0x73686F702F73706C697474696E67,0x7365636F6E642070617274206661696C6564,'',NULL,NULL,NULL,NULL),
(1798702914760250,'p',0x73686F702F73706C697474696E67,0x73706C6974,'',NULL,NULL,NULL,NULL),
(1798702914807531,'p',0x73686F702F73706C697474696E67,0x73706C69742F32,'',NULL,NULL,NULL,NULL);
CREATE TABLE `inbox_schema` (
  `version` int(11) NOT NULL,
  PRIMARY KEY (`version`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_schema` VALUES
(1);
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
(0x696E626F78,0x73686F702F62696C6C696E67,1,1798702920000000,4,4,8,1798702921391702),
(0x696E626F78,0x73686F702F7061796F757473,1,1798702920000000,1,0,1,1798702921391702),
(0x696E626F78,0x73686F702F73706C697474696E67,1,1798702920000000,6,6,3,1798702921391699),
(0x696E626F78,0x73686F702F62696C6C696E67,60,1798700400000000,4,4,8,1798702921391702),
(0x696E626F78,0x73686F702F7061796F757473,60,1798700400000000,1,0,1,1798702921391702),
(0x696E626F78,0x73686F702F73706C697474696E67,60,1798700400000000,6,6,3,1798702921391699),
(0x6F7574626F78,'',1,1798702860000000,5,5,0,1798702910252660),
(0x6F7574626F78,'',60,1798700400000000,5,5,0,1798702910252660);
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
(0x696E626F78,0x73686F702F62696C6C696E67,0x6F726465722033,1798702912116392,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x6F726465722034,1798702913358911,1,0x61636D65,'the provider is unavailable'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x6F726465722035,1798702914112397,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x6F7264657220352344504B33465544494C564B354C484A463746424C374932494F49,1798702914508997,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x70726F766973696F6E616C206B65792C2064656164,1798702918871196,1,0x61636D65,'the card was declined'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x7265757365642D35514F323232364D4B55494B47354F3446494E4C483752314E52,1798702911553695,1,0x61636D65,'Config.Strict rejects message_id_reused (consumer=\"shop/billing\" message_uuid=\"order 1\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x7265757365642D374D4E514C4637435156345252474D374E4F4E4830444F503753,1798702913883358,1,0x61636D65,'Config.Strict rejects message_id_reused (consumer=\"shop/billing\" message_uuid=\"order 4\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x7265757365642D474842504454364A484E52454F305535554F4A3845394255484C,1798702911840813,1,0x61636D65,'Config.Strict rejects message_id_reused (consumer=\"shop/billing\" message_uuid=\"order 2\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.'),
(0x696E626F78,0x73686F702F62696C6C696E67,0x7265757365642D54374244474A46464B45564D414D444E5636504A543935454B45,1798702912824934,1,0x61636D65,'Config.Strict rejects message_id_reused (consumer=\"shop/billing\" message_uuid=\"order 3\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.'),
(0x696E626F78,0x73686F702F7061796F757473,0x7265757365642D4F4C374955313850464536394254314F39424646364946464B46,1798702914741373,1,0x61636D65,'Config.Strict rejects message_id_reused (consumer=\"shop/payouts\" message_uuid=\"payout 1\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.'),
(0x696E626F78,0x73686F702F73706C697474696E67,0x66697273742070617274206661696C65642349434B45504B4B353655534F4A4D33344239335237454D374F39,1798702915097124,1,'','the provider is unavailable'),
(0x696E626F78,0x73686F702F73706C697474696E67,0x72656D61696E646572206F662061207265706C61796564206D657373616765,1798702916239870,1,'','the card was declined'),
(0x696E626F78,0x73686F702F73706C697474696E67,0x72656D61696E646572206F662061207265706C61796564206D657373616765233047484744454D36483235343735364D5634334B564A39545533,1798702916549625,1,'','the card was declined'),
(0x696E626F78,0x73686F702F73706C697474696E67,0x72656D61696E646572206F662061207265706C61796564206D657373616765233047484744454D36483235343735364D5634334B564A39545533,1798702917716053,1,'','the card was declined'),
(0x696E626F78,0x73686F702F73706C697474696E67,0x72656D61696E646572206F6620616E206163636570746564206D657373616765234F4438563733314F4144465042543654533549314356474D5130,1798702918733497,1,'','the provider is unavailable'),
(0x696E626F78,0x73686F702F73706C697474696E67,0x7365636F6E64207061727420646561642341364E3837355038444D45354C3036325637363939424E534350,1798702916105077,1,'','the card was declined'),
(0x696E626F78,0x73686F702F73706C697474696E67,0x7365636F6E642070617274206661696C65642339434D4756323130554E31304C52555252483438424439394B45,1798702915544136,1,'','the provider is unavailable'),
(0x6F7574626F78,0x7265636569707473,0x756E636C6173736966696564,1798702906941069,1,'','the provider is unavailable'),
(0x6F7574626F78,0x7265636569707473,0x756E636C6173736966696564,1798702907489800,2,'','the provider is unavailable'),
(0x6F7574626F78,0x7265636569707473,0x756E636C6173736966696564,1798702908438042,3,'','the provider is unavailable'),
(0x6F7574626F78,0x7265636569707473,0x756E636C6173736966696564,1798702909259789,4,'','the provider is unavailable'),
(0x6F7574626F78,0x7265636569707473,0x756E636C6173736966696564,1798702910182897,5,'','the provider is unavailable');
CREATE TABLE `inbox_schema_history` (
  `id` bigint(20) unsigned NOT NULL AUTO_INCREMENT,
  `version_id` bigint(20) NOT NULL,
  `is_applied` tinyint(1) NOT NULL,
  `tstamp` datetime DEFAULT current_timestamp(),
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=9 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_schema_history` VALUES
(1,0,1,'2026-12-31 07:41:44'),
(2,1,1,'2026-12-31 07:41:44'),
(3,2,1,'2026-12-31 07:41:44'),
(4,3,1,'2026-12-31 07:41:44'),
(5,4,1,'2026-12-31 07:41:44'),
(6,5,1,'2026-12-31 07:41:44'),
(7,6,1,'2026-12-31 07:41:44'),
(8,7,1,'2026-12-31 07:41:44');
CREATE TABLE `inbox_schema_pauses` (
  `box` varbinary(6) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `paused_at` bigint(20) NOT NULL,
  `paused_by` text NOT NULL,
  `reason` text NOT NULL,
  PRIMARY KEY (`box`,`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_schema_pauses` VALUES
(0x696E626F78,0x73686F702F6D61696C696E67,1798702919454012,'operator',''),
(0x696E626F78,0x73686F702F7061796F757473,1798702919430286,'operator','');
CREATE TABLE `inbox_schema_routers` (
  `id` varbinary(32) NOT NULL,
  `name` text NOT NULL,
  `host` text NOT NULL,
  `version` text NOT NULL,
  `consumers` mediumtext NOT NULL,
  `purge_lag` bigint(20) NOT NULL,
  `seen_at` bigint(20) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_schema_routers` VALUES
(0x5355453355515336574D58353236473747544154434F324F4D53,'shop','shop-1','(devel)','[\"shop/auditing\",\"shop/billing\",\"shop/mailing\",\"shop/payouts\",\"shop/splitting\"]',0,1798702916156524);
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
  `state` enum('accepted','leased','processed','dead') NOT NULL DEFAULT 'accepted',
  `attempt` int(11) NOT NULL DEFAULT 0,
  `rejections` int(11) NOT NULL DEFAULT 0,
  `lease_owner` varbinary(255) DEFAULT NULL,
  `receipt` varbinary(64) DEFAULT NULL,
  `lease_until` bigint(20) DEFAULT NULL,
  `last_error` text DEFAULT NULL,
  `finished_at` bigint(20) DEFAULT NULL,
  `lane` varbinary(255) DEFAULT NULL,
  PRIMARY KEY (`seq`),
  KEY `inbox_stored_id` (`consumer`,`message_id`),
  KEY `inbox_stored_due` (`consumer`,`state`,`ordering_key`,`due_at`,`seq`),
  KEY `inbox_stored_order` (`consumer`,`lane`,`seq`),
  KEY `inbox_stored_finished` (`state`,`finished_at`,`seq`),
  KEY `inbox_stored_failed` (`consumer`,`state`,`last_error`(1)),
  KEY `inbox_stored_failed_key` (`idempotency_key`,`state`),
  KEY `inbox_stored_listed` (`consumer`,`state`,`seq`),
  KEY `inbox_stored_time` (`consumer`,`state`,`due_at`,`seq`),
  CONSTRAINT `inbox_stored_lane_check` CHECK (`lane` <=> if(`finished_at` is null,`ordering_key`,NULL)),
  CONSTRAINT `inbox_stored_lease_check` CHECK (`state` = 'leased' = (`receipt` is not null) and `state` = 'leased' = (`lease_until` is not null) and `state` = 'leased' = (`lease_owner` is not null)),
  CONSTRAINT `inbox_stored_finished_check` CHECK (`state` in ('processed','dead') = (`finished_at` is not null)),
  CONSTRAINT `inbox_stored_dead_check` CHECK (`state` <> 'dead' or `last_error` is not null)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_stored` VALUES
(1048576,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x63616E63656C65642C207468656E20707572676564,'',NULL,NULL,'','{}',NULL,NULL,NULL,1798702905725548,'processed',0,0,NULL,NULL,NULL,NULL,0,NULL),
(2097152,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x7265757365642D35514F323232364D4B55494B47354F3446494E4C483752314E52,0x61636D65,NULL,NULL,0x726575736500FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3JkZXIgMQ==\\\",\\\"row\\\":\\\"shop/billing reused-5QO2226MKUIKG5O4FINLH7R1NR\\\",\\\"accepted\\\":true}\"}',NULL,NULL,NULL,1798702911542217,'dead',0,1,NULL,NULL,NULL,'Config.Strict rejects message_id_reused (consumer=\"shop/billing\" message_uuid=\"order 1\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.',1798702911542217,NULL),
(3145728,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x7265757365642D474842504454364A484E52454F305535554F4A3845394255484C,0x61636D65,0x32,NULL,0x7265757365207769746820616E6F74686572206B657900FF,'{\"customer\":\"Łukasz 😀\",\"key\":\"2\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3JkZXIgMg==\\\",\\\"row\\\":\\\"shop/billing reused-GHBPDT6JHNREO0U5UOJ8E9BUHL\\\",\\\"accepted\\\":true}\"}',NULL,NULL,NULL,1798702911816510,'dead',0,1,NULL,NULL,NULL,'Config.Strict rejects message_id_reused (consumer=\"shop/billing\" message_uuid=\"order 2\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.',1798702911816510,NULL),
(5242880,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x7265757365642D54374244474A46464B45564D414D444E5636504A543935454B45,0x61636D65,NULL,NULL,0x73757065727365646564207768696C65206465616400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3JkZXIgMw==\\\",\\\"row\\\":\\\"shop/billing reused-T7BDGJFFKEVMAMDNV6PJT95EKE\\\",\\\"accepted\\\":true}\"}',NULL,NULL,NULL,1798702912808453,'dead',0,1,NULL,NULL,NULL,'Config.Strict rejects message_id_reused (consumer=\"shop/billing\" message_uuid=\"order 3\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.',1798702912808453,NULL),
(7340032,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x7265757365642D374D4E514C4637435156345252474D374E4F4E4830444F503753,0x61636D65,NULL,NULL,0x73757065727365646564207768696C65207265747279696E6700FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3JkZXIgNA==\\\",\\\"row\\\":\\\"shop/billing reused-7MNQLF7CQV4RRGM7NONH0DOP7S\\\",\\\"accepted\\\":true}\"}',NULL,NULL,NULL,1798702913780645,'dead',0,1,NULL,NULL,NULL,'Config.Strict rejects message_id_reused (consumer=\"shop/billing\" message_uuid=\"order 4\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.',1798702913780645,NULL),
(8388608,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x6F726465722035,0x61636D65,NULL,NULL,0x6669727374207061796C6F61642C206465616400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3JkZXIgNQ==\\\",\\\"row\\\":\\\"shop/billing order 5\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702914265140,'dead',0,1,NULL,NULL,NULL,'the card was declined',1798702914265140,NULL),
(9437184,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x6F7264657220352344504B33465544494C564B354C484A463746424C374932494F49,0x61636D65,NULL,NULL,0x7365636F6E64207061796C6F61642C206465616400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"b3JkZXIgNQ==\\\",\\\"row\\\":\\\"shop/billing order 5#DPK3FUDILVK5LHJF7FBL7I2IOI\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"order 5\\\",\\\"delivered_id\\\":\\\"order 5\\\",\\\"probed\\\":true,\\\"second_payload\\\":true}\"}',NULL,NULL,NULL,1798702914583148,'dead',0,1,NULL,NULL,NULL,'the card was declined',1798702914583148,NULL),
(11534336,0x73686F702F73706C697474696E672028776169747320666F7220697473206E6578742074727929,0x73706C697474696E67,0x66697273742070617274206661696C65642349434B45504B4B353655534F4A4D33344239335237454D374F39,'',NULL,NULL,0x66697273742070617274206661696C656400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"Zmlyc3QgcGFydCBmYWlsZWQ=\\\",\\\"row\\\":\\\"shop/splitting first part failed#ICKEPKK56USOJM34B93R7EM7O9\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"first part failed/2\\\",\\\"delivered_id\\\":\\\"first part failed\\\",\\\"parts\\\":\\\"id=first+part+failed\\\\u0026id=first+part+failed%2F2\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798706765157329,'accepted',0,1,NULL,NULL,NULL,'the provider is unavailable',NULL,NULL),
(13631488,0x73686F702F73706C697474696E672028776169747320666F7220697473206E6578742074727929,0x73706C697474696E67,0x7365636F6E642070617274206661696C65642339434D4756323130554E31304C52555252483438424439394B45,'',NULL,NULL,0x7365636F6E642070617274206661696C656400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"c2Vjb25kIHBhcnQgZmFpbGVk\\\",\\\"row\\\":\\\"shop/splitting second part failed#9CMGV210UN10LRURRH48BD99KE\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"second part failed/2\\\",\\\"delivered_id\\\":\\\"second part failed\\\",\\\"parts\\\":\\\"id=second+part+failed\\\\u0026id=second+part+failed%2F2\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798706806663236,'accepted',0,1,NULL,NULL,NULL,'the provider is unavailable',NULL,NULL),
(15728640,0x73686F702F73706C697474696E67,0x73706C697474696E67,0x7365636F6E64207061727420646561642341364E3837355038444D45354C3036325637363939424E534350,'',NULL,NULL,0x7365636F6E642070617274206465616400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"c2Vjb25kIHBhcnQgZGVhZA==\\\",\\\"row\\\":\\\"shop/splitting second part dead#A6N875P8DME5L062V7699BNSCP\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"second part dead/2\\\",\\\"delivered_id\\\":\\\"second part dead\\\",\\\"parts\\\":\\\"id=second+part+dead\\\\u0026id=second+part+dead%2F2\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702916083113,'dead',0,1,NULL,NULL,NULL,'the card was declined',1798702916083113,NULL),
(19922944,0x73686F702F73706C697474696E67,0x73706C697474696E67,0x72656D61696E646572206F662061207265706C61796564206D657373616765233047484744454D36483235343735364D5634334B564A39545533,'',NULL,NULL,0x72656D61696E646572206F662061207265706C61796564206D65737361676500FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVtYWluZGVyIG9mIGEgcmVwbGF5ZWQgbWVzc2FnZQ==\\\",\\\"row\\\":\\\"shop/splitting remainder of a replayed message#0GHGDEM6H254756MV43KVJ9TU3\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"remainder of a replayed message\\\",\\\"delivered_id\\\":\\\"remainder of a replayed message\\\",\\\"parts\\\":\\\"id=remainder+of+a+replayed+message\\\\u0026id=remainder+of+a+replayed+message%2F2\\\",\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798702917964457,'dead',1,1,NULL,NULL,NULL,'the card was declined',1798702917964457,NULL),
(20971520,0x73686F702F73706C697474696E67,0x73706C697474696E67,0x72656D61696E646572206F6620616E206163636570746564206D657373616765,'',NULL,NULL,0x72656D61696E646572206F6620616E206163636570746564206D65737361676500FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1798702917280340,'processed',1,0,NULL,NULL,NULL,NULL,1798702917507256,NULL),
(22020096,0x73686F702F73706C697474696E672028776169747320666F7220697473206E6578742074727929,0x73706C697474696E67,0x72656D61696E646572206F6620616E206163636570746564206D657373616765234F4438563733314F4144465042543654533549314356474D5130,'',NULL,NULL,0x72656D61696E646572206F6620616E206163636570746564206D65737361676500FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cmVtYWluZGVyIG9mIGFuIGFjY2VwdGVkIG1lc3NhZ2U=\\\",\\\"row\\\":\\\"shop/splitting remainder of an accepted message#OD8V731OADFPBT6TS5I1CVGMQ0\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"remainder of an accepted message\\\",\\\"transport_id\\\":true,\\\"delivered_id\\\":\\\"remainder of an accepted message\\\",\\\"parts\\\":\\\"id=remainder+of+an+accepted+message\\\",\\\"from_accepted\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798706930360251,'accepted',0,1,NULL,NULL,NULL,'the provider is unavailable',NULL,NULL),
(25165824,0x73686F702F62696C6C696E67,0x62696C6C696E67,0x70726F766973696F6E616C206B65792C2064656164,0x61636D65,0x33,NULL,0x70726F766973696F6E616C206B65792C206465616400FF,'{\"customer\":\"Łukasz 😀\",\"key\":\"3\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cHJvdmlzaW9uYWwga2V5LCBkZWFk\\\",\\\"row\\\":\\\"shop/billing provisional key, dead\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"recompute_key\\\":true,\\\"key_from_message\\\":true}\"}',NULL,NULL,NULL,1798702919187269,'dead',0,1,NULL,NULL,NULL,'the card was declined',1798702919187269,NULL),
(27262976,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x6E61636B6564,0x61636D65,NULL,NULL,0x6E61636B656400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"bmFja2Vk\\\",\\\"row\\\":\\\"shop/payouts nacked\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"probed\\\":true}\"}',NULL,NULL,NULL,1798703211411639,'accepted',0,0,NULL,NULL,NULL,'inbox: handling was interrupted: the handler called Nack (or a middleware did), so any open transaction is rolled back and no attempt is counted',NULL,NULL),
(28311552,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x70726F766973696F6E616C206B65792C20706175736564,0x61636D65,0x34,NULL,0x70726F766973696F6E616C206B65792C2070617573656400FF,'{\"customer\":\"Łukasz 😀\",\"key\":\"4\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cHJvdmlzaW9uYWwga2V5LCBwYXVzZWQ=\\\",\\\"row\\\":\\\"shop/payouts provisional key, paused\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"recompute_key\\\":true,\\\"key_from_message\\\":true}\"}',NULL,NULL,NULL,1798702923557958,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(29360128,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x7061796F75742032,0x61636D65,NULL,NULL,0x6669727374207061796C6F61642C2070617573656400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cGF5b3V0IDI=\\\",\\\"row\\\":\\\"shop/payouts payout 2\\\",\\\"broker\\\":true,\\\"undecorated\\\":true}\"}',NULL,NULL,NULL,1798702923770030,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(30408704,0x73686F702F7061796F7574732028776169747320666F7220697473206E6578742074727929,0x7061796F757473,0x7061796F75742032234A424C5639314448314E51494D544D4C4E4C5335483542303656,0x61636D65,NULL,NULL,0x7365636F6E64207061796C6F61642C2070617573656400FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cGF5b3V0IDI=\\\",\\\"row\\\":\\\"shop/payouts payout 2#JBLV91DH1NQIMTMLNLS5H5B06V\\\",\\\"broker\\\":true,\\\"undecorated\\\":true,\\\"key_confirmed\\\":true,\\\"generated_id\\\":true,\\\"inner_id\\\":\\\"payout 2\\\",\\\"delivered_id\\\":\\\"payout 2\\\",\\\"probed\\\":true,\\\"second_payload\\\":true}\"}',NULL,NULL,NULL,1798702924164254,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(31457280,0x73686F702F6D61696C696E672028776169747320666F7220697473206E6578742074727929,0x6D61696C696E67,0x6D61696C2063,'',NULL,0x28706175736564206261636B6C6F67206F6620226D61696C696E672229,0x6D61696C206300FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"bWFpbCBj\\\",\\\"row\\\":\\\"shop/mailing mail c\\\",\\\"broker\\\":true,\\\"undecorated\\\":true}\"}',NULL,NULL,NULL,1798702924355006,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,0x28706175736564206261636B6C6F67206F6620226D61696C696E672229),
(32505856,0x73686F702F6D61696C696E672028776169747320666F7220697473206E6578742074727929,0x6D61696C696E67,0x6D61696C2061,'',NULL,0x28706175736564206261636B6C6F67206F6620226D61696C696E672229,0x6D61696C206100FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"bWFpbCBh\\\",\\\"row\\\":\\\"shop/mailing mail a\\\",\\\"broker\\\":true,\\\"undecorated\\\":true}\"}',NULL,NULL,NULL,1798702924514605,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,0x28706175736564206261636B6C6F67206F6620226D61696C696E672229),
(33554432,0x73686F702F6D61696C696E672028776169747320666F7220697473206E6578742074727929,0x6D61696C696E67,0x6D61696C2062,'',NULL,0x28706175736564206261636B6C6F67206F6620226D61696C696E672229,0x6D61696C206200FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"bWFpbCBi\\\",\\\"row\\\":\\\"shop/mailing mail b\\\",\\\"broker\\\":true,\\\"undecorated\\\":true}\"}',NULL,NULL,NULL,1798702924750478,'accepted',0,0,NULL,NULL,NULL,NULL,NULL,0x28706175736564206261636B6C6F67206F6620226D61696C696E672229),
(34603008,0x73686F702F7061796F757473,0x7061796F757473,0x7265757365642D4F4C374955313850464536394254314F39424646364946464B46,0x61636D65,NULL,NULL,0x7265706C6179656420726575736500FF,'{\"customer\":\"Łukasz 😀\",\"watermill-inbox-delivered\":\"{\\\"uuid\\\":\\\"cGF5b3V0IDE=\\\",\\\"row\\\":\\\"shop/payouts reused-OL7IU18PFE69BT1O9BFF6IFFKF\\\",\\\"accepted\\\":true}\"}',NULL,NULL,NULL,1798702925472716,'accepted',0,0,NULL,NULL,NULL,'Config.Strict rejects message_id_reused (consumer=\"shop/payouts\" message_uuid=\"payout 1\"): one message ID has different payloads. The inbox handles only one message per ID, and treats the others as duplicates. Fix: Give each message a unique UUID in the producer, or set SubscriberConfig.MessageID to a function that returns a unique ID. If these messages are duplicates, set SubscriberConfig.IdempotencyKey.',NULL,NULL),
(35651584,0x73686F702F6175646974696E67,0x6175646974696E67,0x6C656173656420616E642073746172746564,'',NULL,NULL,0x6C656173656420616E64207374617274656400FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1798702925560068,'leased',1,0,0x73686F702D312D353536342D35726C6E78686377,0x58574E3434453642544A54474E5A324345325548594745424335,1798702945787626,NULL,NULL,NULL),
(36700160,0x73686F702F6175646974696E67,0x6175646974696E67,0x6C656173656420627574206E6F742073746172746564,'',NULL,NULL,0x6C656173656420627574206E6F74207374617274656400FF,'{\"customer\":\"Łukasz 😀\"}',NULL,NULL,NULL,1798702925622309,'leased',1,0,0x73686F702D312D353536342D35726C6E786863772028636C61696D656429,0x58574E3434453642544A54474E5A324345325548594745424335,1798702945787626,NULL,NULL,NULL);
CREATE TABLE `inbox_stored_marks` (
  `seq` bigint(20) NOT NULL,
  `canceled_at` bigint(20) DEFAULT NULL,
  `erased_at` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`seq`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `inbox_stored_marks` VALUES
(1048576,1798702905773465,NULL);
CREATE TABLE `inbox_stored_numbers` (
  `id` bigint(20) NOT NULL AUTO_INCREMENT,
  `last` bigint(20) unsigned DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=36 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `inbox_stored_numbers` VALUES
(1,8),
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
(16,0),
(17,0),
(18,0),
(19,0),
(20,0),
(21,0),
(22,0),
(23,0),
(24,0),
(25,0),
(26,0),
(27,0),
(28,0),
(29,0),
(30,0),
(31,0),
(32,0),
(33,0),
(34,0),
(35,0);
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
  `state` enum('pending','leased','forwarded','dead') NOT NULL DEFAULT 'pending',
  `attempt` int(11) NOT NULL DEFAULT 0,
  `rejections` int(11) NOT NULL DEFAULT 0,
  `lease_owner` varbinary(255) DEFAULT NULL,
  `receipt` varbinary(64) DEFAULT NULL,
  `lease_until` bigint(20) DEFAULT NULL,
  `last_error` text DEFAULT NULL,
  `finished_at` bigint(20) DEFAULT NULL,
  `lane` varbinary(255) DEFAULT NULL,
  PRIMARY KEY (`seq`),
  KEY `outbox_messages_due` (`state`,`ordering_key`,`due_at`,`seq`),
  KEY `outbox_messages_order` (`lane`,`seq`),
  KEY `outbox_messages_finished` (`state`,`finished_at`,`seq`),
  KEY `outbox_messages_listed` (`state`,`seq`),
  KEY `outbox_messages_time` (`state`,`due_at`,`seq`),
  KEY `outbox_messages_topic` (`topic`,`state`,`ordering_key`,`due_at`,`seq`),
  CONSTRAINT `outbox_messages_lane_check` CHECK (`lane` <=> if(`finished_at` is null,`ordering_key`,NULL)),
  CONSTRAINT `outbox_messages_lease_check` CHECK (`state` = 'leased' = (`receipt` is not null) and `state` = 'leased' = (`lease_until` is not null) and `state` = 'leased' = (`lease_owner` is not null)),
  CONSTRAINT `outbox_messages_finished_check` CHECK (`state` in ('forwarded','dead') = (`finished_at` is not null)),
  CONSTRAINT `outbox_messages_dead_check` CHECK (`state` <> 'dead' or `last_error` is not null)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `outbox_messages` VALUES
(1048576,0x7265636569707473,0x756E636C6173736966696564,'',NULL,NULL,0x756E636C6173736966696564,'{}',NULL,NULL,NULL,1798702910096555,'pending',5,5,NULL,NULL,NULL,'the provider is unavailable',NULL,NULL),
(7340032,0x7265636569707473,0x6E696C207061796C6F6164,'',NULL,NULL,'','{}	',NULL,NULL,NULL,1798702910340408,'pending',0,0,NULL,NULL,NULL,NULL,NULL,NULL),
(8388608,0x7265636569707473,0x656D707479207061796C6F6164,'',NULL,NULL,'','{} ',NULL,NULL,NULL,1798702910382094,'pending',0,0,NULL,NULL,NULL,NULL,NULL,NULL);
CREATE TABLE `outbox_messages_ids` (
  `identity` varbinary(512) NOT NULL,
  `seq` bigint(20) NOT NULL,
  PRIMARY KEY (`identity`)
) ENGINE=InnoDB DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `outbox_messages_ids` VALUES
(0x69726563656970747300656D707479207061796C6F6164,8388608),
(0x697265636569707473006E696C207061796C6F6164,7340032),
(0x69726563656970747300756E636C6173736966696564,1048576);
CREATE TABLE `outbox_messages_marks` (
  `seq` bigint(20) NOT NULL,
  `canceled_at` bigint(20) DEFAULT NULL,
  `erased_at` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`seq`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
CREATE TABLE `outbox_messages_numbers` (
  `id` bigint(20) NOT NULL AUTO_INCREMENT,
  `last` bigint(20) unsigned DEFAULT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB AUTO_INCREMENT=9 DEFAULT CHARSET=latin1 COLLATE=latin1_swedish_ci;
INSERT INTO `outbox_messages_numbers` VALUES
(1,8),
(2,0),
(3,0),
(4,0),
(5,0),
(6,0),
(7,0),
(8,0);
CREATE TABLE `outbox_messages_recurring` (
  `schedule` varbinary(255) NOT NULL,
  `name` varbinary(255) NOT NULL,
  `cron` text NOT NULL,
  `zone_hash` varbinary(32) NOT NULL,
  `topic_hash` varbinary(32) NOT NULL,
  `payload_hash` varbinary(32) NOT NULL,
  `since` bigint(20) DEFAULT NULL,
  PRIMARY KEY (`schedule`,`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `outbox_messages_recurring` VALUES
(0x796561726C79,0x73686F702F796561726C79,'0 0 0 1 1 *',0x6130643961376433613835613736356164633366613234633836613862343635,0x3732346566376561643131653362373239653230333937303630646630393536,0x3535613462633562653638656135633330636265346430376533626639353131,NULL);
CREATE TABLE `outbox_messages_schedules` (
  `name` varbinary(255) NOT NULL,
  `done_until` bigint(20) NOT NULL,
  PRIMARY KEY (`name`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `outbox_messages_schedules` VALUES
(0x73686F702F796561726C79,1798702911000000);
CREATE TABLE `outbox_messages_unclassified` (
  `seq` bigint(20) NOT NULL,
  `failures` int(11) NOT NULL,
  PRIMARY KEY (`seq`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
INSERT INTO `outbox_messages_unclassified` VALUES
(1048576,5);
