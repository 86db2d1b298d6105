<?xml version="1.0"?>
<manifest version="2">
  <services>
    <service name="a">
      <name>staffDB</name><type>mysql-database</type><pkg>/nix/store/00000000000000000000000000000000-staffDB</pkg>
    </service>
    <service name="b">
      <name>WebApp</name><type>managed-process</type><pkg>/nix/store/00000000000000000000000000000000-WebApp</pkg>
      <dependsOn><mapping><service>a</service><container>mysql-database</container><target>Test_1</target></mapping></dependsOn>
      <connectsTo><mapping><service>c</service><container>tomcat-webapplication</container><target>test2</target></mapping></connectsTo>
    </service>
    <service name="c">
      <name>webapp</name><type>tomcat-webapplication</type><pkg>/nix/store/00000000000000000000000000000000-webapp</pkg>
      <connectsTo><mapping><service>b</service><container>managed-process</container><target>Test_1</target></mapping></connectsTo>
    </service>
    <service name="d">
      <name>postgres</name><type>systemd-unit</type><pkg>/nix/store/00000000000000000000000000000000-postgres</pkg>
      <providesContainers><container name="postgresql-database"><property name="postgresqlPort" type="int">5433</property><property name="postgresqlPassword" type="string">hunter2</property></container></providesContainers>
    </service>
    <service name="e">
      <name>rooms</name><type>postgresql-database</type><pkg>/nix/store/00000000000000000000000000000000-rooms</pkg>
      <dependsOn><mapping><service>d</service><container>systemd-unit</container><target>test2</target></mapping></dependsOn>
    </service>
    <service name="f">
      <name>files</name><type>fileset</type><pkg>/nix/store/00000000000000000000000000000000-files</pkg>
    </service>
    <service name="g">
      <name>tools</name><type>package</type><pkg>/nix/store/00000000000000000000000000000000-tools</pkg>
      <novelty/>
    </service>
  </services>
  <infrastructure>
    <target name="Test_1">
      <properties><property name="zone" type="string">Zürich ${x} %{if}</property><property name="apiToken" type="string">hunter2</property><property name="disks" type="attrs"><property name="a" type="string">1</property></property></properties>
      <containers>
        <container name="mysql-database"><property name="mysqlPort" type="int">3307</property><property name="mysqlPassword" type="string">hunter2</property><property name="timeout" type="int">5</property></container>
        <container name="idle"/>
      </containers>
      <system>x86_64-linux</system>
    </target>
    <target name="test2">
      <containers>
        <container name="tomcat-webapplication"><property name="hosts" type="list"><elem>a</elem><elem>b</elem></property><property name="debug" type="bool">true</property></container>
      </containers>
      <system>x86_64-linux</system>
    </target>
  </infrastructure>
  <serviceMappings>
    <mapping><service>a</service><container>mysql-database</container><target>Test_1</target></mapping>
    <mapping><service>b</service><container>managed-process</container><target>Test_1</target></mapping>
    <mapping><service>b</service><container>managed-process</container><target>test2</target></mapping>
    <mapping><service>c</service><container>tomcat-webapplication</container><target>test2</target></mapping>
    <mapping><service>d</service><container>systemd-unit</container><target>test2</target></mapping>
    <mapping><service>e</service><container>postgresql-database</container><target>test2</target><containerProvidedByService>d</containerProvidedByService></mapping>
    <mapping><service>f</service><container>fileset</container><target>test2</target></mapping>
  </serviceMappings>
  <snapshotMappings><mapping><service>a</service><container>mysql-database</container><target>Test_1</target></mapping></snapshotMappings>
</manifest>
